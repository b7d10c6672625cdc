// Takes jobs through their states, in a queue of the shared partition and in one with a partition of its own.
// An "error" event has no listener, so it ends the process.
import assert from "node:assert/strict";
import { PgBoss } from "pg-boss";

const boss = new PgBoss(process.env.DATABASE_URL);
await boss.start();

for (const [queue, partition] of [["letters", false], ["parcels", true]]) {
  await boss.createQueue(queue, { partition, retryLimit: 1, retryDelay: 0 });
  const ordinary = await boss.send(queue, { to: "Ann" });
  const urgent = await boss.send(queue, { to: "Bob" }, { priority: 5 });
  const fetchIds = async () => (await boss.fetch(queue)).map((job) => job.id);

  assert.deepEqual(await fetchIds(), [urgent]);
  await boss.complete(queue, urgent, { signed: true });
  const { state, data, output } = await boss.getJobById(queue, urgent);
  assert.deepEqual({ state, data, output }, { state: "completed", data: { to: "Bob" }, output: { signed: true } });

  for (const after of ["retry", "failed"]) {
    assert.deepEqual(await fetchIds(), [ordinary]);
    await boss.fail(queue, ordinary, { reason: "nobody in" });
    assert.equal((await boss.getJobById(queue, ordinary)).state, after);
  }
  assert.deepEqual(await fetchIds(), []);
}

await boss.supervise();
assert.equal((await boss.getQueue("letters")).totalCount, 2);
await boss.deleteQueue("parcels");
assert.equal(await boss.getQueue("parcels"), null);
await boss.stop();

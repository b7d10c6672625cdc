// pg-boss creates its schema when it first starts.
import assert from "node:assert/strict";
import { PgBoss } from "pg-boss";

const boss = new PgBoss({ connectionString: process.env.DATABASE_URL, supervise: false, schedule: false });
await boss.start();
assert.ok(await boss.isInstalled());
await boss.stop();

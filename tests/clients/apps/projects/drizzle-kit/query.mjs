// Writes and reads the migrated tables through drizzle-orm.
import assert from "node:assert/strict";
import { drizzle } from "drizzle-orm/node-postgres";
import * as schema from "./schema.mjs";

const { authors, posts, published } = schema;
const db = drizzle(process.env.DATABASE_URL, { schema });

await db.transaction(async (transaction) => {
  const [ann] = await transaction.insert(authors).values({ email: "ann@example.com", profile: { city: "Bergen" } }).returning();
  await transaction.insert(posts).values([
    { authorId: ann.id, title: "Fjords", words: 900, state: "published" },
    { authorId: ann.id, title: "Rain" },
  ]);
});
assert.deepEqual(await db.select().from(published), [{ title: "Fjords" }]);
assert.deepEqual(await db.query.authors.findMany({ columns: { profile: true }, with: { posts: { columns: { title: true }, orderBy: posts.title } } }), [
  { profile: { city: "Bergen" }, posts: [{ title: "Fjords" }, { title: "Rain" }] },
]);
await assert.rejects(db.update(posts).set({ words: -1 }), (error) => error.cause.constraint === "posts_words");
await db.$client.end();

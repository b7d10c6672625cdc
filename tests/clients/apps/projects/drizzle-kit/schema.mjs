// A blog. With WITH_SUBTITLE set, it has one more column, for `drizzle-kit push` to add.
import { eq, relations, sql } from "drizzle-orm";
import { check, index, integer, jsonb, pgEnum, pgTable, pgView, primaryKey, serial, text, timestamp, varchar } from "drizzle-orm/pg-core";

export const postState = pgEnum("post_state", ["draft", "published"]);

export const authors = pgTable("authors", {
  id: integer().primaryKey().generatedAlwaysAsIdentity(),
  email: varchar({ length: 200 }).notNull().unique(),
  profile: jsonb(),
});

export const posts = pgTable(
  "posts",
  {
    id: serial().primaryKey(),
    authorId: integer("author_id").notNull().references(() => authors.id, { onDelete: "cascade" }),
    title: text().notNull(),
    words: integer().notNull().default(0),
    state: postState().notNull().default("draft"),
    createdAt: timestamp("created_at", { withTimezone: true }).notNull().defaultNow(),
    ...(process.env.WITH_SUBTITLE ? { subtitle: text().default("none") } : {}),
  },
  (table) => [index("posts_by_author").on(table.authorId, table.createdAt), check("posts_words", sql`${table.words} >= 0`)],
);

export const tags = pgTable(
  "tags",
  { postId: integer("post_id").notNull().references(() => posts.id), tag: text().notNull() },
  (table) => [primaryKey({ columns: [table.postId, table.tag] })],
);

export const published = pgView("published").as((query) => query.select({ title: posts.title }).from(posts).where(eq(posts.state, "published")));

export const authorRelations = relations(authors, ({ many }) => ({ posts: many(posts) }));
export const postRelations = relations(posts, ({ one }) => ({ author: one(authors, { fields: [posts.authorId], references: [authors.id] }) }));

// A table with an extension's function as a default, and its first row.
export function up(pgm) {
  pgm.createExtension("uuid-ossp", { ifNotExists: true });
  pgm.createTable(
    "customers",
    {
      id: { type: "uuid", primaryKey: true, default: pgm.func("uuid_generate_v4()") },
      name: { type: "varchar(100)", notNull: true, comment: "as on invoices" },
      email: { type: "text", notNull: true },
      preferences: { type: "jsonb", notNull: true, default: "{}" },
      created_at: { type: "timestamptz", notNull: true, default: pgm.func("current_timestamp") },
    },
    { comment: "who orders" },
  );
  pgm.createIndex("customers", "lower(email)", { name: "customers_email", unique: true });
  pgm.sql("INSERT INTO customers (name, email) VALUES ('Ann', 'ann@example.com')");
}

export function down(pgm) {
  pgm.dropTable("customers");
  pgm.dropExtension("uuid-ossp");
}

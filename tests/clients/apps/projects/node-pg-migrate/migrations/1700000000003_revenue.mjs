// Changes to existing tables, a trigger and a view.
export function up(pgm) {
  pgm.renameColumn("customers", "name", "full_name");
  pgm.addColumns("orders", { revision: { type: "integer", notNull: true, default: 1 } });
  pgm.createFunction("next_revision", [], { returns: "trigger", language: "plpgsql" }, "BEGIN NEW.revision := OLD.revision + 1; RETURN NEW; END");
  pgm.createTrigger("orders", "orders_revision", { when: "BEFORE", operation: "UPDATE", level: "ROW", function: "next_revision" });
  pgm.createView("revenue", {}, "SELECT c.full_name, sum(o.total) AS total FROM customers c JOIN orders o ON o.customer_id = c.id GROUP BY c.full_name");
}

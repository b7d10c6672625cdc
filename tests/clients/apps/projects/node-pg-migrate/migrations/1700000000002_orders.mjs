// Types, constraints and a generated column. node-pg-migrate derives the way down.
export function up(pgm) {
  pgm.createType("order_status", ["open", "sent"]);
  pgm.createDomain("amount", "numeric(10, 2)", { check: "VALUE >= 0" });
  pgm.createTable("orders", {
    id: "id",
    customer_id: { type: "uuid", notNull: true, references: "customers", onDelete: "CASCADE", referencesConstraintComment: "who pays" },
    status: { type: "order_status", notNull: true, default: "open" },
    quantity: { type: "integer", notNull: true },
    price: { type: "amount", notNull: true },
    total: { type: "numeric", expressionGenerated: "quantity * price" },
  });
  pgm.addConstraint("orders", "orders_quantity", { check: "quantity > 0" });
  pgm.createIndex("orders", "customer_id", { where: "status = 'open'" });
}

seeds:
  - name: orders
    description: The shop's orders
    columns:
      - { name: id, description: The order's number, data_tests: [unique, not_null] }

models:
  - name: paid
    description: The model 'paid'
    config: { materialized: view }
    columns:
      - { name: amount, description: In euros }
  - name: totals
    description: The model 'totals'
    config:
      materialized: table
      contract: { enforced: true }
      grants: { select: [pg_monitor] }
      indexes: [{ columns: [amount] }]
    columns:
      - { name: customer, data_type: text, constraints: [{ type: primary_key }] }
      - { name: amount, data_type: bigint, description: In euros }
  - name: ledger
    description: The model 'ledger'
    config: { materialized: incremental, incremental_strategy: merge, unique_key: id }
    columns:
      - { name: amount, description: In euros }
  - name: large_orders
    description: The model 'large_orders'
    config:
      materialized: materialized_view
      indexes: [{ columns: [id], unique: true }]

snapshots:
  - name: history
    relation: ref('orders')
    config: { strategy: check, unique_key: id, check_cols: all }

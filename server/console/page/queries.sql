-- All that the console asks. $1 is the number of a relation or of a plan. No query gives more than a few thousand rows, however large the cluster is.

-- name: session
SELECT current_user AS "user", current_database() AS database, rolsuper AS is_superuser FROM pg_roles WHERE rolname = current_user;

-- name: nodes
SELECT w.worker, w.address, w.sql_address, w.region, w.zone, w.health, w.total_partitions AS partitions, w.total_bytes AS bytes, w.requests_per_s,
       coalesce(r.leads, 0) AS leads, coalesce(r.copies, 0) AS copies, r.leads_catalog, r.lag_ms, r.pending_merges
FROM partita.workers w
LEFT JOIN (SELECT worker, count(*) FILTER (WHERE role = 'leader' AND group_id > 0) AS leads, count(*) FILTER (WHERE group_id > 0) AS copies,
                  bool_or(role = 'leader' AND group_id = 0) AS leads_catalog, max(lag_ms) AS lag_ms, sum(pending_merges) AS pending_merges
           FROM partita.replicas GROUP BY worker) r ON r.worker = w.worker
ORDER BY w.worker LIMIT 1000;

-- name: health
SELECT kind, problem, advice FROM partita.health LIMIT 100;

-- name: progress
SELECT pid, datname AS database, command, CASE WHEN datname = current_database() THEN nullif(relid, 0)::regclass::text END AS relation, phase, rows, rows_total, bytes
FROM (SELECT pid, datname, command, relid, NULL AS phase, tuples_processed AS rows, NULL::int8 AS rows_total, bytes_processed AS bytes FROM pg_stat_progress_copy
      UNION ALL
      SELECT pid, datname, command, relid, phase, tuples_done, nullif(tuples_total, 0), NULL FROM pg_stat_progress_create_index) running
WHERE command IS NOT NULL ORDER BY pid LIMIT 500;

-- name: throughput
SELECT extract(epoch FROM at)::float8 AS at, sum(statements_per_s) AS statements, sum(errors_per_s) AS errors,
       sum(median_ms * statements_per_s) / nullif(sum(statements_per_s), 0) AS median, max(p99_ms) AS p99
FROM partita.throughput GROUP BY at ORDER BY 1;

-- name: relations
SELECT c.oid::int8 AS id, n.nspname AS schema, c.relname AS name, p.partitions, p.rows, p.bytes, p.load
FROM (SELECT relation::oid AS relation, count(*) AS partitions, sum(rows) AS rows, sum(bytes) AS bytes, sum(reads_per_s + writes_per_s) AS load
      FROM partita.partitions GROUP BY 1) p
JOIN pg_class c ON c.oid = p.relation JOIN pg_namespace n ON n.oid = c.relnamespace
ORDER BY p.load DESC, p.bytes DESC NULLS LAST, c.relname LIMIT 500;

-- name: partitions
SELECT slice, worker, count(*) AS partitions, min(position) AS first, max(position) AS last, min(partition_id) AS id, min(lower_bound) AS lower_bound,
       sum(bytes) AS bytes, sum(reads_per_s + writes_per_s) AS load
FROM (SELECT *, ntile(128) OVER (ORDER BY position) AS slice FROM partita.partitions WHERE relation::oid::int8 = $1) p
GROUP BY slice, worker ORDER BY slice, worker LIMIT 8192;

-- name: heat
SELECT extract(epoch FROM at)::float8 AS at, left(first_key, 60) AS first_key, left(last_key, 60) AS last_key, first_rank, last_rank,
       reads_per_s AS reads, writes_per_s AS writes
FROM partita.load_history WHERE relation::oid::int8 = $1 ORDER BY 1, first_rank;

-- name: hot_keys
SELECT key, kind, partition_id, reads_per_s, writes_per_s, share, advice FROM partita.hot_keys WHERE relation::oid::int8 = $1 ORDER BY share DESC;

-- name: plans
SELECT * FROM partita.rebalance_plans ORDER BY state IN ('proposed', 'running') DESC, plan DESC LIMIT 10;

-- name: steps
SELECT step, what, reason, from_worker, to_worker, bytes, state FROM partita.rebalance_steps WHERE plan = $1 ORDER BY state = 'done', step LIMIT 50;

-- name: effect
SELECT w.worker, w.bytes AS now, w.bytes + coalesce(m.bytes, 0) AS after
FROM partita.workers w
LEFT JOIN (SELECT side.worker, sum(side.bytes) AS bytes
           FROM partita.rebalance_steps s, LATERAL (VALUES (s.to_worker, s.bytes), (s.from_worker, -s.bytes)) side (worker, bytes)
           WHERE s.plan = $1 AND s.state <> 'done' GROUP BY 1) m ON m.worker = w.worker
WHERE w.health <> 'dead' ORDER BY w.worker LIMIT 1000;

-- name: propose
SELECT partita.plan_rebalance() AS plan;

-- name: propose_layout
SELECT partita.plan_layout() AS plan;

-- name: layouts
SELECT l.*, p.state FROM partita.layout_plans l JOIN partita.rebalance_plans p USING (plan) ORDER BY plan DESC LIMIT 10;

-- name: undo
SELECT partita.undo_plan($1) AS plan;

-- name: approve
SELECT partita.approve_plan($1)::text AS done;

-- name: cancel
SELECT partita.cancel_plan($1)::text AS done;

-- name: tenants
SELECT relation::text, key, tables, rows, bytes, reads_per_s, writes_per_s, worker, is_isolated, region
FROM partita.tenants ORDER BY reads_per_s + writes_per_s DESC, bytes DESC NULLS LAST LIMIT 200;

-- name: placements
SELECT kind, relation::text, key, region, survives FROM partita.placements ORDER BY 1, 2, 3 LIMIT 500;

-- name: indexes
SELECT i.schemaname AS schema, i.relname AS "table", i.indexrelname AS name, i.idx_scan AS scans, i.idx_tup_fetch AS rows,
       l.index IS NOT NULL AS is_asynchronous, l.lag_ms, l.changes
FROM pg_stat_user_indexes i
LEFT JOIN (SELECT index::oid AS index, max(lag_ms) AS lag_ms, sum(lag_changes) AS changes FROM partita.index_lag GROUP BY 1) l ON l.index = i.indexrelid
ORDER BY l.lag_ms DESC NULLS LAST, i.idx_scan DESC, i.indexrelname LIMIT 500;

-- name: slots
SELECT slot_name AS name, database, plugin, CASE WHEN wal_status = 'lost' THEN 'lost' WHEN active THEN 'active' ELSE 'idle' END AS state,
       CASE WHEN wal_status <> 'lost' THEN (SELECT pg_current_wal_lsn()) - confirmed_flush_lsn END AS lag
FROM pg_replication_slots ORDER BY slot_name;

-- name: views
SELECT view::text AS name, state, applied_at::timestamptz(0)::text, error FROM partita.incremental_views ORDER BY 1 LIMIT 500;

-- name: slowest
SELECT queryid::text AS id, query, calls, mean_exec_time, max_exec_time, total_exec_time, mean_partitions, plan
FROM pg_stat_statements WHERE queryid IS NOT NULL AND query NOT LIKE 'SELECT json_agg(console)%' ORDER BY mean_exec_time DESC LIMIT 20;

-- name: scattering
SELECT queryid::text AS id, query, calls, mean_exec_time, max_exec_time, total_exec_time, mean_partitions, plan
FROM pg_stat_statements WHERE queryid IS NOT NULL AND mean_partitions > 1 ORDER BY calls * mean_partitions DESC LIMIT 20;

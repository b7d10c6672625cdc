"""Three applications without a partition clause, each with an explicit layout."""

from collections.abc import Sequence
from dataclasses import dataclass

from harness.installation import WORKLOADS

from workloads import tpcc


@dataclass(frozen=True)
class Application:
    name: str
    schema: str
    # The variable of the schema and of the scripts that sets their size, and its value.
    size: tuple[str, int]
    mix: Sequence[tuple[str, int]]
    explicit: str
    # Prints nothing but zeros for a consistent database.
    checks: str


def colocated(root: str, method: str, **keys: str) -> str:
    change = "ALTER TABLE {} PARTITION BY {} ({}) WITH (colocate_with = '{}');\n"
    return "".join(change.format(table, method, key, root) for table, key in keys.items())


TPCC = Application(
    "TPC-C",
    (WORKLOADS / "tpcc_schema.sql").read_text(),
    ("warehouses", 6),
    tpcc.MIX,
    # Ranges give each of three nodes the same number of warehouses.
    r"""SELECT :warehouses / 3 + 1 AS second, 2 * :warehouses / 3 + 1 AS third \gset
    ALTER TABLE item SET (reference = true);
    ALTER TABLE warehouse PARTITION BY RANGE (w_id) SPLIT AT VALUES ((:second), (:third));
    """
    + colocated(
        "warehouse",
        "RANGE",
        district="d_w_id",
        customer="c_w_id",
        history="h_w_id",
        new_order="no_w_id",
        oorder="o_w_id",
        order_line="ol_w_id",
        stock="s_w_id",
    ),
    (WORKLOADS / "tpcc_checks.sql").read_text(),
)

SAAS_SCHEMA = """
CREATE TABLE plans (id int PRIMARY KEY, name text, seats int);
CREATE TABLE tenants (id int PRIMARY KEY, plan_id int REFERENCES plans, name text);
CREATE TABLE users (id bigint PRIMARY KEY, tenant_id int REFERENCES tenants, email text UNIQUE);
CREATE TABLE projects (tenant_id int REFERENCES tenants, id int, name text, tasks int,
    PRIMARY KEY (tenant_id, id));
CREATE TABLE tasks (tenant_id int, project_id int, id bigint GENERATED ALWAYS AS IDENTITY
    (CACHE 100), owner_id bigint, title text, is_done bool, PRIMARY KEY (tenant_id, project_id, id),
    FOREIGN KEY (tenant_id, project_id) REFERENCES projects);
CREATE TABLE events (id bigint GENERATED ALWAYS AS IDENTITY (CACHE 100) PRIMARY KEY,
    tenant_id int REFERENCES tenants, what text);
CREATE INDEX ON users (tenant_id);
CREATE INDEX ON tasks (tenant_id, owner_id, id);
CREATE INDEX ON events (tenant_id, id);
INSERT INTO plans SELECT i, 'plan ' || i, 10 * i FROM generate_series(1, 5) i;
INSERT INTO tenants SELECT i, i % 5 + 1, 'tenant ' || i FROM generate_series(1, :tenants) i;
INSERT INTO users SELECT 10 * id + n, id, (10 * id + n) || '@example.org'
    FROM tenants, generate_series(0, 9) n;
INSERT INTO projects SELECT id, n, 'project ' || n, 20 FROM tenants, generate_series(1, 5) n;
INSERT INTO tasks (tenant_id, project_id, owner_id, title, is_done)
    SELECT tenant_id, id, 10 * tenant_id + n % 10, 'task ' || n, false
    FROM projects, generate_series(1, 20) n;
ANALYZE;
"""
TENANT = r"""\set t random(1, :tenants)
\set p random(1, 5)
\set u 10 * :t + random(0, 9)
"""
SAAS = Application(
    "SaaS",
    SAAS_SCHEMA,
    ("tenants", 500),
    [
        (TENANT + script, weight)
        for script, weight in [
            (
                r"""SELECT :u::text || '@example.org' AS email \gset
                SELECT u.id, t.name, p.seats FROM users u JOIN tenants t ON t.id = u.tenant_id
                JOIN plans p ON p.id = t.plan_id WHERE u.email = :email;""",
                5,
            ),
            ("SELECT * FROM projects WHERE tenant_id = :t ORDER BY name;", 20),
            (
                """SELECT k.title, p.name FROM tasks k JOIN projects p
                ON (p.tenant_id, p.id) = (k.tenant_id, k.project_id)
                WHERE k.tenant_id = :t AND k.owner_id = :u ORDER BY k.id DESC LIMIT 10;""",
                30,
            ),
            ("SELECT * FROM events WHERE tenant_id = :t ORDER BY id DESC LIMIT 10;", 10),
            (
                """BEGIN;
                UPDATE projects SET tasks = tasks + 1 WHERE tenant_id = :t AND id = :p;
                INSERT INTO tasks (tenant_id, project_id, owner_id, title, is_done)
                VALUES (:t, :p, :u, 'new', false);
                INSERT INTO events (tenant_id, what) VALUES (:t, 'created');
                END;""",
                20,
            ),
            (
                r"""BEGIN;
                SELECT max(id) AS k FROM tasks WHERE tenant_id = :t AND project_id = :p \gset
                UPDATE tasks SET is_done = NOT is_done
                WHERE tenant_id = :t AND project_id = :p AND id = :k;
                END;""",
                15,
            ),
        ]
    ],
    """ALTER TABLE plans SET (reference = true);
    ALTER TABLE tenants PARTITION BY HASH (id) WITH (partitions = 6);
    """
    + colocated(
        "tenants",
        "HASH",
        users="tenant_id",
        projects="tenant_id",
        tasks="tenant_id",
        events="tenant_id",
    ),
    "SELECT (SELECT sum(tasks) FROM projects) - (SELECT count(*) FROM tasks)",
)

FORUM_SCHEMA = """
CREATE TABLE boards (id int PRIMARY KEY, name text);
CREATE TABLE members (id int PRIMARY KEY, name text UNIQUE, seen_at timestamptz);
CREATE TABLE threads (id int PRIMARY KEY, board_id int REFERENCES boards, title text, posts int);
CREATE TABLE posts (thread_id int REFERENCES threads, n int, author_id int REFERENCES members,
    body text, likes int, PRIMARY KEY (thread_id, n));
CREATE INDEX by_author ON posts (author_id);
CREATE INDEX by_board ON threads (board_id, id);
INSERT INTO boards SELECT i, 'board ' || i FROM generate_series(1, 10) i;
INSERT INTO members SELECT i, 'member ' || i FROM generate_series(1, :threads) i;
INSERT INTO threads SELECT i, i % 10 + 1, 'thread ' || i, 10 FROM generate_series(1, :threads) i;
INSERT INTO posts SELECT id, n, (id * 31 + n * 977) % :threads + 1, repeat('word ', 40), 0
    FROM threads, generate_series(1, 10) n;
ANALYZE;
"""
VISITOR = r"""\set t random(1, :threads)
\set m random(1, :threads)
\set b random(1, 10)
"""
FORUM = Application(
    "forum",
    FORUM_SCHEMA,
    ("threads", 5000),
    [
        (VISITOR + script, weight)
        for script, weight in [
            (
                """SELECT b.name, t.title, p.body FROM threads t JOIN boards b ON b.id = t.board_id
                JOIN posts p ON p.thread_id = t.id WHERE t.id = :t ORDER BY p.n LIMIT 10;""",
                45,
            ),
            ("SELECT id, title FROM threads WHERE board_id = :b ORDER BY id DESC LIMIT 10;", 5),
            (
                """SELECT name FROM members WHERE id = :m;
                SELECT thread_id, n FROM posts WHERE author_id = :m LIMIT 10;""",
                10,
            ),
            ("UPDATE members SET seen_at = now() WHERE id = :m;", 10),
            ("UPDATE posts SET likes = likes + 1 WHERE thread_id = :t AND n = :b;", 15),
            (
                r"""BEGIN;
                UPDATE threads SET posts = posts + 1 WHERE id = :t RETURNING posts AS n \gset
                INSERT INTO posts VALUES (:t, :n, :m, 'a reply', 0);
                END;""",
                15,
            ),
        ]
    ],
    """ALTER TABLE boards SET (reference = true);
    ALTER TABLE members PARTITION BY HASH (id) WITH (partitions = 6);
    ALTER TABLE threads PARTITION BY HASH (id) WITH (partitions = 6);
    """
    + colocated("threads", "HASH", posts="thread_id"),
    "SELECT (SELECT sum(posts) FROM threads) - (SELECT count(*) FROM posts)",
)

APPLICATIONS = [TPCC, SAAS, FORUM]

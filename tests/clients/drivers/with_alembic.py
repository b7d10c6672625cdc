"""SQLAlchemy's metadata and Alembic: tables made, found again by reflection, and changed by
migrations that it writes itself. Takes a DSN.
"""

import sys

import sqlalchemy as sa
from alembic.autogenerate import compare_metadata, produce_migrations
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy.dialects import postgresql as pg

FIRST = sa.MetaData()
sa.Table(
    "al_items",
    FIRST,
    sa.Column("id", sa.Integer, primary_key=True),
    sa.Column("name", sa.String(30), nullable=False, server_default="none"),
    sa.Column("kind", sa.Enum("small", "large", name="al_kind")),
    sa.Column("made", sa.DateTime(timezone=True), server_default=sa.func.now()),
    sa.Column("data", pg.JSONB),
    sa.Column("tags", pg.ARRAY(sa.Text)),
    sa.Column("old", sa.Integer),
    sa.CheckConstraint("id > 0", name="al_positive"),
    sa.UniqueConstraint("name", "kind", name="al_name_kind"),
    sa.Index("al_by_made", "made"),
    comment="what there is",
)

SECOND = sa.MetaData()
sa.Table(
    "al_items",
    SECOND,
    sa.Column("id", sa.Integer, primary_key=True),
    sa.Column(
        "name", sa.String(60), nullable=True, server_default="nothing", comment="as it is called"
    ),
    sa.Column("kind", sa.Enum("small", "large", name="al_kind")),
    sa.Column("made", sa.DateTime(timezone=True), server_default=sa.func.now()),
    sa.Column("data", pg.JSONB),
    sa.Column("tags", pg.ARRAY(sa.Text)),
    sa.Column("price", sa.Numeric(8, 2), nullable=False, server_default="0"),
    sa.CheckConstraint("id > 0", name="al_positive"),
    sa.Index("al_by_price", "price", "made", unique=True),
    comment="what there is",
)
sa.Table(
    "al_notes",
    SECOND,
    sa.Column("item", sa.Integer, primary_key=True, autoincrement=False),
    sa.Column("at", sa.BigInteger, sa.Identity(), primary_key=True),
    sa.Column("doubled", sa.BigInteger, sa.Computed("at * 2")),
)


def engine_for(dsn):
    parts = dict(part.split("=", 1) for part in dsn.split())
    return sa.create_engine(
        f"postgresql+psycopg2://{parts['user']}@{parts['host']}:{parts['port']}/{parts['dbname']}"
    )


def differences(conn, metadata):
    context = MigrationContext.configure(
        conn,
        opts={
            "include_object": lambda o, name, kind, *r: kind != "table" or name.startswith("al_"),
            "compare_server_default": True,
        },
    )
    return context, compare_metadata(context, metadata)


def migrate(conn, metadata):
    context, _ = differences(conn, metadata)
    script = produce_migrations(context, metadata)
    operations = Operations(context)
    pending = [script.upgrade_ops]
    while pending:
        step = pending.pop(0)
        if hasattr(step, "ops"):
            pending[:0] = step.ops
        else:
            operations.invoke(step)


def reflection(conn):
    seen = sa.inspect(conn)
    columns = {c["name"]: c for c in seen.get_columns("al_items")}
    assert list(columns) == ["id", "name", "kind", "made", "data", "tags", "price"], list(columns)
    assert columns["kind"]["type"].enums == ["small", "large"] and isinstance(
        columns["data"]["type"], pg.JSONB
    )
    assert isinstance(columns["tags"]["type"], pg.ARRAY) and columns["name"]["type"].length == 60
    assert columns["name"]["comment"] == "as it is called" and seen.get_table_comment(
        "al_items"
    ) == {"text": "what there is"}
    assert [(i["name"], i["column_names"], i["unique"]) for i in seen.get_indexes("al_items")] == [
        ("al_by_price", ["price", "made"], True)
    ]
    assert [c["name"] for c in seen.get_check_constraints("al_items")] == ["al_positive"]
    assert seen.get_foreign_keys("al_items") == [] and seen.get_view_names() == []
    notes = {c["name"]: c for c in seen.get_columns("al_notes")}
    assert notes["at"]["identity"]["start"] == 1 and notes["doubled"]["computed"]["persisted"]
    assert [e["name"] for e in seen.get_enums()] == ["al_kind"]
    everything = sa.MetaData()
    everything.reflect(conn, only=lambda name, _: name.startswith("al_"))
    assert set(everything.tables) == {"al_items", "al_notes"}


def main(dsn):
    engine = engine_for(dsn)
    with engine.begin() as conn:
        FIRST.create_all(conn)
        _, found = differences(conn, FIRST)
        assert found == [], found
        items = FIRST.tables["al_items"]
        conn.execute(
            sa.insert(items),
            [
                {"name": f"n{n}", "kind": "small", "data": {"n": n}, "tags": [str(n)]}
                for n in range(5)
            ],
        )
    with engine.begin() as conn:
        conn.execute(sa.text("UPDATE al_items SET made = made + id * interval '1 second'"))
        migrate(conn, SECOND)
    with engine.begin() as conn:
        _, found = differences(conn, SECOND)
        assert found == [], found
        reflection(conn)
        conn.execute(sa.insert(SECOND.tables["al_notes"]).values(item=1))
        assert conn.execute(sa.select(SECOND.tables["al_notes"])).all() == [(1, 1, 2)]
    with engine.connect() as conn:
        rows = conn.execution_options(stream_results=True, yield_per=2).execute(
            sa.text("SELECT n FROM generate_series(1, 25) AS n ORDER BY n")
        )
        assert [row.n for row in rows] == list(range(1, 26))
    with engine.begin() as conn:
        SECOND.drop_all(conn)
        conn.execute(sa.text("DROP TYPE IF EXISTS al_kind"))
    engine.dispose()


if __name__ == "__main__":
    main(sys.argv[1])

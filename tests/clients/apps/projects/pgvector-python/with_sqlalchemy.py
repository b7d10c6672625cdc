import sqlalchemy as sql
from pgvector.sqlalchemy import HALFVEC, VECTOR, avg

engine, schema = sql.create_engine("postgresql+psycopg://"), sql.MetaData()
notes = sql.Table(
    "notes", schema, sql.Column("id", sql.Integer, primary_key=True), sql.Column("v", VECTOR(2))
)
halved = sql.cast(notes.c.v, HALFVEC(2))
sql.Index(
    "by_half",
    halved.label("v"),
    postgresql_using="hnsw",
    postgresql_with={"m": 12},
    postgresql_ops={"v": "halfvec_l2_ops"},
)
schema.create_all(engine)

inspector = sql.inspect(engine)
assert inspector.get_columns("notes")[1]["type"].dim == 2
options = inspector.get_indexes("notes")[0]["dialect_options"]
assert (options["postgresql_using"], options["postgresql_with"]) == ("hnsw", {"m": "12"}), options
assert list(options["postgresql_ops"].values()) == ["halfvec_l2_ops"], options

with engine.begin() as db:

    def first(order):
        return db.scalars(sql.select(notes.c.id).order_by(order).limit(3)).all()

    db.execute(notes.insert(), [{"id": n, "v": [n, 1]} for n in range(501)])
    db.execute(sql.text("SET LOCAL hnsw.ef_search = 100"))
    assert first(halved.l2_distance([20.25, 1])) == [20, 21, 19]
    assert first(notes.c.v.max_inner_product([1, 0])) == [500, 499, 498]
    assert first(notes.c.v.cosine_distance([0, 1])) == [0, 1, 2]
    assert list(db.scalar(sql.select(avg(notes.c.v)))) == [250, 1]

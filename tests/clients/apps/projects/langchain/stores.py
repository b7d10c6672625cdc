import math
import os
import sys
import uuid

import psycopg
from langchain_core.embeddings import Embeddings
from langchain_postgres import Column, PGEngine, PGVector, PGVectorStore
from langchain_postgres.v2.indexes import HNSWIndex, HNSWQueryOptions

NUMBERS = range(400)


class Angles(Embeddings):
    """A text is a number, and close numbers have close directions."""

    def embed_query(self, text):
        return [math.cos(float(text) / 150), math.sin(float(text) / 150)]

    def embed_documents(self, texts):
        return [self.embed_query(text) for text in texts]


def url(driver):
    return os.environ["DATABASE_URL"].replace("postgresql", f"postgresql+{driver}", 1)


def collection(name):
    return PGVector(Angles(), connection=url("psycopg"), collection_name=name, embedding_length=2)


def migrate():
    collection("other").add_texts(["100.2"])
    with psycopg.connect() as db:
        db.execute(
            "CREATE INDEX ON langchain_pg_embedding USING hnsw (embedding vector_cosine_ops)"
        )
    engine = PGEngine.from_connection_string(url("asyncpg"))
    engine.init_vectorstore_table("texts", 2, metadata_columns=[Column("n", "integer")])


def check(store):
    def found(**options):
        return [int(it.page_content) for it in store.similarity_search("100.2", k=3, **options)]

    ids = [str(uuid.UUID(int=n)) for n in NUMBERS]
    store.add_texts([str(n) for n in NUMBERS], [{"n": n} for n in NUMBERS], ids=ids)
    assert found() == [100, 101, 99]
    assert found(filter={"n": {"$gt": 104}}) == [105, 106, 107]
    assert found(filter={"$or": [{"n": {"$in": [95, 97]}}, {"n": 102}]}) == [102, 97, 95]
    store.delete([ids[100]])
    store.add_texts(["300"], [{"n": 300}], ids=[ids[101]])
    assert found() == [99, 102, 98]
    assert store.similarity_search_with_score("7", k=1)[0][1] < 1e-6
    assert store.max_marginal_relevance_search("7", k=2)[0].page_content == "7"
    assert store.get_by_ids([ids[5]])[0].metadata == {"n": 5}


def search():
    check(collection("numbers"))
    collection("numbers").delete_collection()
    assert len(collection("other").similarity_search("100", k=4)) == 1
    engine, options = PGEngine.from_connection_string(url("asyncpg")), HNSWQueryOptions(60)
    store = PGVectorStore.create_sync(
        engine, Angles(), "texts", metadata_columns=["n"], index_query_options=options
    )
    store.apply_vector_index(HNSWIndex(name="by_graph"))
    check(store)
    store.reindex("by_graph")
    assert store.is_valid_index("by_graph")
    store.drop_vector_index("by_graph")


{"migrate": migrate, "search": search}[sys.argv[1]]()

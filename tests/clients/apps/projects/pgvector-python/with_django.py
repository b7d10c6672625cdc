import os
import sys

import django
from django.conf import settings
from django.core.management import call_command
from django.db import connection
from django.db.models import Avg
from pgvector import SparseVector
from pgvector.django import HammingDistance, L1Distance, L2Distance

database = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}
settings.configure(
    DATABASES={"default": database}, INSTALLED_APPS=["django.contrib.postgres", "shop"]
)
django.setup()


def migrate():
    call_command("makemigrations", "shop")
    call_command("migrate")
    found = connection.introspection.get_constraints(connection.cursor(), "shop_item")
    assert (found["by_graph"]["type"], found["by_graph"]["options"]) == ("hnsw", ["m=8"]), found
    assert found["by_lists"]["type"] == "ivfflat"


def search():
    from shop.models import Item

    def first(rows, order):
        return [item.id for item in rows.order_by(order)[:3]]

    items = Item.objects
    items.bulk_create(
        Item(n, n % 2, [n, 1, 0], [n, 1, 0], SparseVector([n, 0, 0]), "111" if n == 9 else "000")
        for n in range(1, 600)
    )
    assert first(items, L2Distance("dense", [50.2, 1, 0])) == [50, 51, 49]
    assert first(items.filter(shelf=1), L2Distance("dense", [50.2, 1, 0])) == [51, 49, 53]
    assert first(items, L1Distance("sparse", SparseVector([7.9, 0, 0]))) == [8, 7, 9]
    assert first(items, HammingDistance("bits", "110"))[0] == 9
    assert list(items.aggregate(Avg("dense"))["dense__avg"]) == [300, 1, 0]
    assert list(items.get(id=4).dense) == [4, 1, 0]


{"migrate": migrate, "search": search}[sys.argv[1]]()

"""Django: migrations, models, queries, models made of the tables again (inspectdb), all in the
database that its test runner makes. Takes a DSN.
"""

import datetime
import decimal
import io
import sys
import tempfile
from pathlib import Path


def configure(dsn, directory):
    parts = dict(part.split("=", 1) for part in dsn.split())
    package = directory / "shop"
    (package / "migrations").mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "migrations" / "__init__.py").touch()
    (package / "models.py").write_text(MODELS)
    (package / "tests.py").write_text(TESTS)
    sys.path.insert(0, str(directory))
    from django.conf import settings

    settings.configure(
        DATABASES={
            "default": {
                "ENGINE": "django.db.backends.postgresql",
                "NAME": parts["dbname"],
                "USER": parts["user"],
                "HOST": parts["host"],
                "PORT": parts["port"],
            }
        },
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.sessions", "shop"],
        DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
        USE_TZ=True,
        SECRET_KEY="not a secret",
    )
    import django

    django.setup()


MODELS = """
from django.db import models


class Author(models.Model):
    name = models.CharField(max_length=50, unique=True)
    born = models.DateField(null=True)


class Book(models.Model):
    title = models.CharField(max_length=100, db_index=True)
    author = models.ForeignKey(Author, on_delete=models.CASCADE, db_constraint=False)
    price = models.DecimalField(max_digits=8, decimal_places=2, default=0)
    tags = models.JSONField(default=list)
    seen = models.DateTimeField(auto_now=True)
    length = models.DurationField(null=True)
    code = models.UUIDField(null=True, unique=True)

    class Meta:
        constraints = [
            models.CheckConstraint(condition=models.Q(price__gte=0), name="price_not_negative"),
            models.UniqueConstraint(fields=["author", "title"], name="one_title_an_author"),
        ]
        indexes = [models.Index(fields=["-price", "title"], name="by_price")]
"""


TESTS = """
from django.db import connection
from django.test import TestCase, TransactionTestCase

from shop.models import Author


class Isolated(TestCase):
    @classmethod
    def setUpTestData(cls):
        Author.objects.create(name="for all")

    def test_one(self):
        Author.objects.create(name="of one")
        self.assertEqual(Author.objects.count(), 2)

    def test_other(self):
        self.assertEqual(Author.objects.count(), 1)
        self.assertTrue(connection.settings_dict["NAME"].startswith("test_"))


class Flushed(TransactionTestCase):
    def test_commits(self):
        Author.objects.create(name="committed")
        self.assertEqual(Author.objects.get().name, "committed")
"""


def test_command():
    """As `manage.py test` does it, also in parallel: each process gets a copy of the database."""
    from django.conf import settings
    from django.core.management import call_command
    from django.test.utils import get_runner

    call_command("makemigrations", "shop", verbosity=0)
    runner = get_runner(settings)(verbosity=0, interactive=False)
    assert runner.run_tests(["shop"]) == 0


def copies():
    """What the runner does for tests that run beside each other."""
    import psycopg
    from django.db import connection
    from shop.models import Author

    count = Author.objects.count()
    assert count > 0
    connection.creation.clone_test_db("1", verbosity=0)
    clone = connection.creation.get_test_db_clone_settings("1")
    with psycopg.connect(
        host=clone["HOST"], port=clone["PORT"], user=clone["USER"], dbname=clone["NAME"]
    ) as copied:
        assert copied.execute("SELECT count(*) FROM shop_author").fetchone() == (count,)
        copied.execute("INSERT INTO shop_author (name) VALUES ('only here')")
    assert Author.objects.count() == count
    connection.creation.destroy_test_db(suffix="1", verbosity=0)


def migrations(directory):
    models = directory / "shop" / "models.py"
    assert (directory / "shop" / "migrations" / "0001_initial.py").exists()
    from django.db import connection
    from django.db.migrations.executor import MigrationExecutor

    # A second migration, forwards and backwards.
    (models.parent / "migrations" / "0002_more.py").write_text(
        "from django.db import migrations, models\n\n\nclass Migration(migrations.Migration):\n  "
        "  atomic = False\n    dependencies = [('shop', '0001_initial')]\n"
        "    operations = [\n"
        "        migrations.AddField('book', 'pages', models.IntegerField(default=1)),\n"
        "        migrations.RenameField('book', 'pages', 'page_count'),\n"
        "        migrations.AlterField('book', 'page_count', models.BigIntegerField(null=True)),\n"
        "        migrations.AlterField('author', 'name', models.CharField(max_length=80, "
        "unique=True)),\n"
        "        migrations.RunSQL('SELECT 1', 'SELECT 1'),\n"
        "    ]\n"
    )
    executor = MigrationExecutor(connection)
    executor.migrate([("shop", "0002_more")])
    with connection.cursor() as cursor:
        columns = {
            c.name: c for c in connection.introspection.get_table_description(cursor, "shop_book")
        }
        assert columns["page_count"].null_ok
    MigrationExecutor(connection).migrate([("shop", "0001_initial")])
    with connection.cursor() as cursor:
        names = [
            c.name for c in connection.introspection.get_table_description(cursor, "shop_book")
        ]
        assert names == [
            "id",
            "title",
            "price",
            "tags",
            "seen",
            "length",
            "code",
            "author_id",
        ] or set(names) == {
            "id",
            "title",
            "author_id",
            "price",
            "tags",
            "seen",
            "length",
            "code",
        }, names


def queries():
    from django.db import IntegrityError, transaction
    from django.db.models import Avg, Count, Exists, F, OuterRef, Q, Subquery, Sum, Window
    from django.db.models.functions import Coalesce, Lower, RowNumber, TruncMonth
    from shop.models import Author, Book

    ann, bob = (
        Author.objects.create(name="Ann", born=datetime.date(1970, 1, 2)),
        Author.objects.create(name="Bob"),
    )
    Book.objects.bulk_create(
        Book(
            title=f"t{n}",
            author=ann if n % 2 else bob,
            price=decimal.Decimal(n) / 4,
            tags=[n, {"k": str(n)}],
        )
        for n in range(40)
    )
    assert Book.objects.filter(author__name="Ann", price__gt=3).count() == 14, Book.objects.filter(
        author__name="Ann", price__gt=3
    ).count()
    found = (
        Author.objects.annotate(n=Count("book"), total=Sum("book__price"))
        .order_by("name")
        .values_list("name", "n", "total")
    )
    assert list(found) == [
        ("Ann", 20, decimal.Decimal("100.00")),
        ("Bob", 20, decimal.Decimal("95.00")),
    ], list(found)
    assert list(Book.objects.filter(tags__1__k="7").values_list("title", flat=True)) == ["t7"]
    assert Book.objects.filter(Q(title__icontains="T1") | Q(title__startswith="t2")).count() == 22
    Book.objects.filter(title="t3").update(price=F("price") + 1)
    assert Book.objects.get(title="t3").price == decimal.Decimal("1.75")
    ranked = Book.objects.annotate(
        r=Window(RowNumber(), partition_by="author", order_by="-price")
    ).order_by("author", "r")
    assert [b.r for b in ranked[:3]] == [1, 2, 3]
    dearest = Book.objects.filter(author=OuterRef("pk")).order_by("-price", "title")
    found = (
        Author.objects.annotate(best=Subquery(dearest.values("title")[:1]))
        .order_by("name")
        .values_list("best", flat=True)
    )
    assert list(found) == ["t39", "t38"], list(found)
    assert (
        Author.objects.filter(
            Exists(Book.objects.filter(author=OuterRef("pk"), price__gt=9.6))
        ).get()
        == ann
    )
    assert Book.objects.aggregate(a=Avg("price"))["a"] is not None
    assert list(
        Book.objects.annotate(m=TruncMonth("seen"))
        .values("m")
        .annotate(n=Count("id"))
        .values_list("n", flat=True)
    ) == [40]
    assert Author.objects.annotate(
        b=Coalesce("born", datetime.date(2000, 1, 1)), l=Lower("name")
    ).get(l="bob").b == datetime.date(2000, 1, 1)
    assert len(list(Book.objects.order_by("id").iterator(chunk_size=7))) == 40
    author, made = Author.objects.get_or_create(name="Eve")
    assert (
        made
        and Author.objects.update_or_create(
            name="Eve", defaults={"born": datetime.date(1999, 9, 9)}
        )[0].pk
        == author.pk
    )
    with transaction.atomic():
        assert Book.objects.select_for_update().get(title="t5").title == "t5"
    for wrong in ({"title": "t1", "author": ann}, {"title": "x", "author": ann, "price": -1}):
        try:
            with transaction.atomic():
                Book.objects.create(**wrong)
            raise AssertionError(f"{wrong} was taken")
        except IntegrityError:
            pass
    Book.objects.bulk_create(
        [Book(title="t1", author=ann, price=9)],
        update_conflicts=True,
        unique_fields=["author", "title"],
        update_fields=["price"],
    )
    assert Book.objects.get(title="t1").price == 9
    assert bob.delete()[0] == 21
    assert Book.objects.count() == 20


def introspection():
    from django.core.management import call_command

    out = io.StringIO()
    call_command("inspectdb", "shop_author", "shop_book", stdout=out)
    text = out.getvalue()
    assert (
        "class ShopBook(models.Model)" in text
        and "name = models.CharField(unique=True, max_length=50)" in text
    ), text
    assert (
        "price = models.DecimalField(max_digits=8, decimal_places=2)" in text
        and "tags = models.JSONField()" in text
    ), text
    assert "Unable to inspect" not in text, text
    call_command("check", verbosity=0)
    out = io.StringIO()
    call_command("flush", interactive=False, verbosity=0)
    call_command("migrate", "shop", "zero", verbosity=0)


def main(dsn):
    with tempfile.TemporaryDirectory() as directory:
        configure(dsn, Path(directory))
        test_command()
        from django.test.utils import setup_databases, teardown_databases

        made = setup_databases(verbosity=0, interactive=False)
        migrations(Path(directory))
        queries()
        copies()
        introspection()
        teardown_databases(made, verbosity=0)


if __name__ == "__main__":
    main(sys.argv[1])

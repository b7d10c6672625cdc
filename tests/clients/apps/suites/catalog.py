"""The suites by name: their versions, the parts that run, and how each is started."""

from __future__ import annotations

import shutil

from suites.suite import Batch, Suite

PYTEST = [
    "-m",
    "pytest",
    "-p",
    "pytest_recorder",
    "-p",
    "no:cacheprovider",
    "--maxfail=0",
    "--tb=short",
]
PYTEST_PIN = "pytest==8.4.2"

DJANGO_MODULES = (
    "schema",
    "migrations",
    "postgres_tests",
    "basic",
    "queries",
    "lookup",
    "aggregation",
    "annotations",
    "expressions",
    "expressions_window",
    "db_functions",
    "model_fields",
    "bulk_create",
    "update",
    "delete",
    "transactions",
    "select_for_update",
    "introspection",
    "inspectdb",
    "constraints",
    "indexes",
)
# Without test_compiler.py, which needs no server, and test_async_pg.py, which needs another driver.
SQLALCHEMY_FILES = (
    "test_suite.py",
    *(
        f"postgresql/test_{name}.py"
        for name in ("dialect", "on_conflict", "query", "reflection", "types")
    ),
)
# Without the files and classes that need no server or start their own.
ASYNCPG_FILES = (
    "test_cache_invalidation.py",
    "test_cancellation.py",
    "test_codecs.py::TestCodecs",
    "test_connect.py::TestSettings",
    "test_connect.py::TestConnection",
    "test_connect.py::TestConnectionGC",
    "test_copy.py",
    "test_cursor.py",
    "test_exceptions.py",
    "test_execute.py",
    "test_introspection.py",
    "test_listeners.py",
    "test_logging.py",
    "test_pool.py",
    "test_prepare.py",
    "test_record.py",
    "test_timeout.py",
    "test_transaction.py",
    "test_utils.py",
)


def prepare_django(batch: Batch) -> list[str]:
    return [
        str(batch.source / "tests" / "runtests.py"),
        "--settings=django_settings",
        "--noinput",
        "--parallel=1",
        batch.selector,
    ]


def prepare_sqlalchemy(batch: Batch) -> list[str]:
    """The suite expects two schemas. It creates hstore itself, but only after the dialect has
    looked for that type.
    """
    batch.database.sql(
        "CREATE SCHEMA test_schema; CREATE SCHEMA test_schema_2; CREATE EXTENSION hstore"
    )
    # Its configuration is read from the current folder.
    shutil.copy(batch.source / "setup.cfg", batch.folder)
    # -s makes the suite test the installed library. The test that is left out also tries the
    # default socket and port.
    selection = [
        f"{batch.source}/test/dialect/{batch.selector}",
        "-k",
        "not test_multiple_host_real_connect",
    ]
    return ["-s", *PYTEST, "--dburi", batch.database.url("postgresql+psycopg"), *selection]


def prepare_psycopg(batch: Batch) -> list[str]:
    return [*PYTEST, "--test-dsn", batch.database.url(), str(batch.source / batch.selector)]


def prepare_asyncpg(batch: Batch) -> list[str]:
    """A copy of the tests imports the installed library; beside the source package's own, they
    would import that, which is not compiled.
    """
    shutil.copytree(batch.source / "tests", batch.folder / "tests")
    return [*PYTEST, f"tests/{batch.selector}"]


SUITES = {
    suite.name: suite
    for suite in (
        Suite(
            "django",
            ("Django==5.2.20", "psycopg[binary,pool]==3.3.11"),
            "tests",
            DJANGO_MODULES,
            prepare_django,
        ),
        Suite(
            "sqlalchemy",
            ("SQLAlchemy==2.0.59", "psycopg[binary]==3.3.11", PYTEST_PIN),
            "test",
            SQLALCHEMY_FILES,
            prepare_sqlalchemy,
        ),
        Suite(
            "psycopg",
            ("psycopg[binary]==3.3.11", PYTEST_PIN, "anyio==4.11.0"),
            "tests",
            ("tests",),
            prepare_psycopg,
        ),
        Suite(
            "asyncpg",
            ("asyncpg==0.32.0", PYTEST_PIN, "distro==1.9.0"),
            "tests",
            ASYNCPG_FILES,
            prepare_asyncpg,
        ),
    )
}

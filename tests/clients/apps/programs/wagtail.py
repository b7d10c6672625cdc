"""Wagtail: the site that `wagtail start` generates, with pages that its PostgreSQL search backend
must find.
"""

from programs.program import PythonProgram


class Wagtail(PythonProgram):
    name = "wagtail"
    pins = ("wagtail==8.1.1", "Django==5.2.20", "psycopg[binary]==3.3.11")

    def prepare(self) -> None:
        (self.folder / "generated").mkdir()
        self.run("wagtail", "start", "magazine", "generated")
        self.variables |= {
            "PYTHONPATH": f"{self.folder}:{self.folder / 'generated'}",
            "DJANGO_SETTINGS_MODULE": "settings",
        }

    def migrate(self) -> None:
        self.run("django-admin", "migrate", "--no-input")

    def work(self) -> None:
        self.run("python", "publish_and_search.py")

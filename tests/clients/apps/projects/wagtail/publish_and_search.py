"""Publishes pages, and finds them by stems, phrases and prefixes, also through the site's search
page.
"""

# Models can be imported only after django.setup().
# ruff: noqa: E402

from collections.abc import Iterable

import django

django.setup()

from django.core.management import call_command
from django.test import Client
from home.models import HomePage
from wagtail.models import Page, Site
from wagtail.search.backends import get_search_backend
from wagtail.search.query import Phrase

BAKING, OVENS, RIVERS = (
    "Baking sourdough bread",
    "Ovens for bread and more bread",
    "Walking along rivers",
)


def expect(pages: Iterable[Page], *wanted: str) -> None:
    found = [page.title for page in pages]
    assert found == list(wanted), f"expected {wanted}, found {found}"


assert "Postgres" in type(get_search_backend()).__name__, get_search_backend()
root = Site.objects.get().root_page
for title in (BAKING, OVENS, RIVERS):
    root.add_child(instance=HomePage(title=title, live=False)).save_revision().publish()

pages = Page.objects.live()
expect(pages.search("baked"), BAKING)
expect(pages.search("bread"), OVENS, BAKING)
expect(pages.search("bread oven", operator="and"), OVENS)
expect(pages.search(Phrase("sourdough bread")), BAKING)
expect(pages.search(Phrase("bread sourdough")))
expect(pages.autocomplete("sourd"), BAKING)

page = HomePage.objects.get(title=RIVERS)
page.title = "Walking along canals"
page.save_revision().publish()
expect(pages.search("river"))
expect(pages.search("canal"), page.title)

Page.objects.get(title=OVENS).delete()
call_command("update_index", verbosity=0)
expect(pages.search("bread"), BAKING)
response = Client().get("/search/", {"query": "breads"})
assert response.status_code == 200 and BAKING in response.content.decode(), response.content

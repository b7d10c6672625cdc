"""Uses the console at the given URL in headless Chromium. tests/operations/console.rs has
prepared the cluster, and keeps it under load.
"""

import os
import re
import shutil
import sys

from playwright.sync_api import expect, sync_playwright

URL = sys.argv[1]
MARKUP = "<img src=x onerror=alert(1)>"
expect.set_options(timeout=90_000)
# The brightest row of the newest column, as a share of the map's height, and how much brighter it
# is than the median one.
BRIGHTEST = """(canvas) => {
    const pixels = canvas.getContext('2d').getImageData(canvas.width - 2, 0, 1, canvas.height).data;
    const rows = Array.from({length: canvas.height}, (_, y) => pixels[4 * y] + pixels[4 * y + 1]);
    const most = Math.max(...rows);
    const median = rows.toSorted((a, b) => a - b)[canvas.height / 2];
    return [(rows.indexOf(most) + 3) / canvas.height, most / median];
}"""

with sync_playwright() as playwright:
    browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
    page = browser.new_page(viewport={"width": 1400, "height": 900})
    faults = []
    page.on("dialog", lambda dialog: faults.append(f"a dialog: {dialog.message}"))
    page.on("pageerror", lambda error: faults.append(str(error)))
    page.on(
        "request",
        lambda request: (
            request.url.startswith(URL)
            and not request.url.endswith("/x")
            or faults.append(request.url)
        ),
    )

    def check(name):
        assert page.locator("img, main b").count() == 0, "a name has become markup"
        expect(page.locator("#error")).to_be_hidden()
        if folder := os.environ.get("PARTITA_SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{name}.png")

    page.goto(URL)
    page.get_by_label("Role").fill("operator")
    page.get_by_label("Password").fill("wrong")
    page.get_by_role("button", name="Log in").click()
    expect(page.locator("#error")).to_contain_text("password authentication failed")
    page.get_by_label("Password").fill("secret")
    page.get_by_role("button", name="Log in").click()
    expect(page.get_by_role("cell", name="worker 2")).to_be_visible()
    expect(page.locator("polyline")).to_have_count(4)
    check("cluster")

    page.get_by_role("link", name="Tables").click()
    page.get_by_role("link", name=MARKUP).click()
    expect(page.get_by_role("heading", name=f"Load on {MARKUP} by key")).to_be_visible()
    expect(page.locator(".spot").first).to_contain_text("Hot key <b>42")
    expect(page.locator(".advice").first).to_contain_text("partita.salt_key")
    heat = page.locator("#heat")
    for attempt in range(10):
        position, contrast = heat.evaluate(BRIGHTEST)
        box = heat.bounding_box()
        if box:
            page.mouse.move(
                box["x"] + box["width"] - 2 - attempt % 2, box["y"] + box["height"] * position
            )
        if contrast > 2 and page.locator(".readout").inner_text().startswith("Key <b>42 at"):
            break
        page.wait_for_timeout(1000)
    else:
        raise AssertionError(
            f"the hot key does not stand out: {contrast}, {page.locator('.readout').inner_text()}"
        )
    expect(page.locator("svg rect")).to_have_count(8)
    check("tables")

    page.get_by_role("link", name="Indexes").click()
    expect(page.get_by_role("row", name="lagging")).to_contain_text("asynchronous")
    check("indexes")
    page.get_by_role("link", name="Streams").click()
    expect(page.get_by_text("The cluster has no slots.")).to_be_visible()
    check("streams")

    page.get_by_role("link", name="Statements").click()
    page.get_by_text(f'SELECT count(*) FROM "{MARKUP}"').last.click()
    expect(page.locator("details[open] pre")).to_contain_text("Route: scatter")
    check("statements")

    page.get_by_role("link", name="Rebalancing").click()
    proposed = page.get_by_role("heading", name=re.compile("is proposed"))
    plan = proposed.inner_text(timeout=90_000).split()[1]
    check("rebalancing")
    page.get_by_role("button", name="Approve").click()
    expect(page.locator(f"#plan-{plan}")).to_have_text("done")
    check("rebalanced")
    page.get_by_role("button", name="Propose a layout").click()
    expect(page.get_by_role("cell", name=re.compile("no layout for|lay out"))).to_be_visible()
    check("layout")

    page.get_by_role("link", name="Tenants").click()
    expect(page.get_by_role("row", name="<b>42")).to_contain_text(MARKUP)
    check("tenants")

    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_label("Role")).to_be_visible()
    assert not faults, faults

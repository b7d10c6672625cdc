"""Draws curves as an SVG picture."""

from collections.abc import Mapping, Sequence
from html import escape

WIDTH, HEIGHT = 640, 320
LEFT, RIGHT, TOP, BOTTOM = 40, 440, 30, 280
COLOURS = ["#555555", "#0072b2", "#d55e00", "#009e73", "#56b4e9", "#e69f00", "#cc79a7", "#882255"]
LINE_HEIGHT = 22


def curves(axes: tuple[str, str], xs: Sequence[int], lines: Mapping[str, Sequence[float]]) -> str:
    """One line for each name, through its values at `xs`. Both axes begin at 0."""
    highest = max(value for values in lines.values() for value in values)

    def place(x: float, y: float) -> tuple[int, int]:
        across, up = (RIGHT - LEFT) * x / max(xs), (BOTTOM - TOP) * y / highest
        return round(LEFT + across), round(BOTTOM - up)

    def text(x: int, y: int, words: object, style: str = 'text-anchor="middle"') -> str:
        return f'<text x="{x}" y="{y}" {style}>{escape(str(words))}</text>'

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}"',
        ' font-family="sans-serif" font-size="13"><rect width="100%" height="100%" fill="white"/>',
        text((LEFT + RIGHT) // 2, HEIGHT - 6, axes[0]),
        text(LEFT, TOP - 12, axes[1], ""),
        *(text(place(x, 0)[0], BOTTOM + 16, x) for x in xs),
    ]
    for step in range(int(highest) + 1):
        _, y = place(0, step)
        parts += [f'<path d="M{LEFT} {y}H{RIGHT}" stroke="#dddddd"/>', text(LEFT - 14, y + 4, step)]
    for number, (name, values) in enumerate(lines.items()):
        colour = COLOURS[number % len(COLOURS)]
        points = " ".join("{},{}".format(*place(*point)) for point in zip(xs, values, strict=True))
        parts += [
            f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"/>',
            text(RIGHT + 20, TOP + LINE_HEIGHT * number, name, f'fill="{colour}"'),
        ]
    return "\n".join([*parts, "</svg>\n"])

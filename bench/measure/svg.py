"""Draws groups of bars as SVG, without a script."""
from __future__ import annotations

from xml.sax.saxutils import escape

from tables import NAMES, Figure, number

COLOURS = {"K": "#9aa0a8", "O": "#1f77b4"}
WIDTH, LEFT, RIGHT, ROW = 760, 190, 100, 17


def bars(title: str, groups: dict[str, dict[str, Figure]]) -> str:
    """All bars share one scale from zero. A line shows the range of the rounds."""
    scale = (WIDTH - LEFT - RIGHT) / (max((one.most for group in groups.values() for one in group.values()), default=0) or 1)
    out = [f'<text x="12" y="22" font-size="15" font-weight="bold">{escape(title)}</text>']
    for at, (variant, colour) in enumerate(COLOURS.items()):
        x = LEFT + 80 * at
        out.append(f'<rect x="{x}" y="36" width="12" height="12" fill="{colour}"/><text x="{x + 17}" y="47">{NAMES[variant]}</text>')
    y = 62
    for label, group in groups.items():
        out.append(f'<text x="{LEFT - 8}" y="{y + ROW * len(group) / 2 + 3:.0f}" text-anchor="end">{escape(label)}</text>')
        for variant, one in group.items():
            out.append(f'<rect x="{LEFT}" y="{y}" width="{max(one.median * scale, 1):.1f}" height="{ROW - 3}" fill="{COLOURS[variant]}"/>'
                       f'<path d="M{LEFT + one.least * scale:.1f} {y + 7}H{LEFT + one.most * scale:.1f}" stroke="#222"/>'
                       f'<text x="{LEFT + one.most * scale + 6:.1f}" y="{y + 12}">{one if one.is_cut else number(one.median)}</text>')
            y += ROW
        y += 10
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y}" viewBox="0 0 {WIDTH} {y}" font-family="sans-serif" font-size="13">'
    return "\n".join([head, f'<rect width="{WIDTH}" height="{y}" fill="#fff"/>', *out, "</svg>\n"])

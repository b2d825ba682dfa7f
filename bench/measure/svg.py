"""Draws groups of bars, and latency over time, as SVG, without a script."""
from __future__ import annotations

import math
from xml.sax.saxutils import escape

from results import figure_text
from rules import Figure
from tables import SHORT_NAMES

COLOURS = {"K": "#9aa0a8", "F": "#565c64", "O": "#1f77b4", "N": "#8ec6ee"}
WIDTH, LEFT, RIGHT, ROW = 760, 190, 100, 17


def bars(title: str, groups: dict[str, dict[str, Figure]]) -> str:
    """All bars share one scale from zero. A line shows the range of the rounds."""
    scale = (WIDTH - LEFT - RIGHT) / (max((one.most for group in groups.values() for one in group.values()), default=0) or 1)
    out, y = [], 62
    for label, group in groups.items():
        out.append(f'<text x="{LEFT - 8}" y="{y + ROW * len(group) / 2 + 3:.0f}" text-anchor="end">{escape(label)}</text>')
        for variant, one in group.items():
            out.append(f'<rect x="{LEFT}" y="{y}" width="{max(one.median * scale, 1):.1f}" height="{ROW - 3}" fill="{COLOURS[variant]}"/>'
                       f'<path d="M{LEFT + one.least * scale:.1f} {y + 7}H{LEFT + one.most * scale:.1f}" stroke="#222"/>'
                       f'<text x="{LEFT + one.most * scale + 6:.1f}" y="{y + 12}">{figure_text(one, with_range=False)}</text>')
            y += ROW
        y += 10
    return picture(title, {variant for group in groups.values() for variant in group}, out, y)


def over_time(title: str, lines: dict[str, dict[float, float]], fault_s: float) -> str:
    """Milliseconds by the second since a fault began, from 1 ms to 10 s on a logarithmic scale."""
    left, top, decade = 70, 70, 50
    seconds = [at for line in lines.values() for at in line] or [0, fault_s]
    first, bottom = min(seconds), top + 4 * decade

    def x(at: float) -> float:
        return left + (at - first) / (max(seconds) - first) * (WIDTH - left - 20)

    out = [f'<rect x="{x(0):.1f}" y="{top}" width="{x(fault_s) - x(0):.1f}" height="{bottom - top}" fill="#fdf0e4"/>',
           f'<text x="{x(fault_s) - 6:.1f}" y="{top + 16}" text-anchor="end">frozen</text>']
    for power, label in enumerate(("1 ms", "10 ms", "100 ms", "1 s", "10 s")):
        y = bottom - power * decade
        out.append(f'<path d="M{left} {y}H{WIDTH - 20}" stroke="#ddd"/><text x="{left - 8}" y="{y + 4}" text-anchor="end">{label}</text>')
    out += [f'<text x="{x(at):.1f}" y="{bottom + 18}" text-anchor="middle">{at} s</text>' for at in range(0, int(max(seconds)) + 1, 2)]
    for variant, line in lines.items():
        points = " ".join(f"{x(at):.1f},{bottom - math.log10(max(ms, 1)) * decade:.1f}" for at, ms in sorted(line.items()))
        out.append(f'<polyline points="{points}" fill="none" stroke="{COLOURS[variant]}" stroke-width="2"/>')
    return picture(title, set(lines), out, bottom + 30)


def picture(title: str, variants: set[str], parts: list[str], y: int) -> str:
    out = [f'<text x="12" y="22" font-size="15" font-weight="bold">{escape(title)}</text>']
    for at, variant in enumerate(one for one in COLOURS if one in variants):
        x = LEFT + 130 * at
        out.append(f'<rect x="{x}" y="36" width="12" height="12" fill="{COLOURS[variant]}"/><text x="{x + 17}" y="47">{SHORT_NAMES[variant]}</text>')
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y}" viewBox="0 0 {WIDTH} {y}" font-family="sans-serif" font-size="13">'
    return "\n".join([head, f'<rect width="{WIDTH}" height="{y}" fill="#fff"/>', *out, *parts, "</svg>\n"])

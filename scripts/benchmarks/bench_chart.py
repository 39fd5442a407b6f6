"""The chart of `scripts/bench --chart`: bars for each workload and product, as SVG."""
import html
import itertools
import statistics

from bench_report import Tables, figure_text
from bench_workloads import CPU, DEPTH, WORKLOADS

Panel = dict[str, dict[str, float]]  # By workload and product.

TITLES = {f'{CPU}, depth {DEPTH}': f'CPU µs a request, pipelines of {DEPTH}', CPU: 'CPU µs a request, no pipelining',
          'p99 ms': 'p99 ms, no pipelining'}
OWN_COLOUR = '#0b6fb8'
PEER_COLOURS = ('#9aa3ab', '#d9a05b', '#7fae8a')
LEFT, TOP, PANEL_WIDTH, BAR_WIDTH, BAR_HEIGHT = 130, 64, 250, 190, 14  # Pixels.


def panels_of(tables: Tables) -> dict[str, Panel]:
    """As in the tables, each product has the median of its best number of threads."""
    return {title: {row: {product: min(statistics.median(repeats) for repeats in by_threads.values())
                          for product, by_threads in products.items()}
                    for row, products in tables.figures[name].items() if row in WORKLOADS}
            for name, title in TITLES.items()}


def label(x: float, y: float, text: str) -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" fill="#222">{html.escape(text)}</text>'


def bar(x: float, y: float, width: float, colour: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.1f}" height="{BAR_HEIGHT - 2}" fill="{colour}"/>'


def draw(panels: dict[str, Panel], products: list[str]) -> str:
    """Dunlin is the last product. Each panel has its own scale, which starts at zero."""
    colours = {products[-1]: OWN_COLOUR, **dict(zip(products[:-1], itertools.cycle(PEER_COLOURS)))}
    rows = list(dict.fromkeys(row for panel in panels.values() for row in panel))
    row_height = BAR_HEIGHT * (len(products) + 1)
    width, height = LEFT + PANEL_WIDTH * len(panels), TOP + row_height * len(rows)
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
             'font-family="sans-serif" font-size="12">', f'<rect width="{width}" height="{height}" fill="#fff"/>',
             label(10, 22, 'Shorter is better')]
    for index, (product, colour) in enumerate(colours.items()):
        parts += [bar(LEFT + 150 * index, 12, 12, colour), label(LEFT + 150 * index + 18, 22, product)]
    parts += [label(10, TOP + row_height * (index + 0.4), row) for index, row in enumerate(rows)]
    for column, (title, panel) in enumerate(panels.items()):
        x = LEFT + PANEL_WIDTH * column
        largest = max(figure for figures in panel.values() for figure in figures.values()) or 1
        parts.append(label(x, TOP - 12, title))
        for (index, row), (place, product) in itertools.product(enumerate(rows), enumerate(colours)):
            if (figure := panel.get(row, {}).get(product)) is not None:
                y, length = TOP + row_height * index + BAR_HEIGHT * place, BAR_WIDTH * figure / largest
                text = f'{figure:.1f}' if 10 <= figure < 100 else figure_text(figure)
                parts += [bar(x, y, length, colours[product]), label(x + length + 4, y + 10, text)]
    return '\n'.join([*parts, '</svg>\n'])

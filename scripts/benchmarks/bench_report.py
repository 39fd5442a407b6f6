"""The tables of scripts/bench. They are Markdown, so that docs/performance.md can take them as they are."""
import statistics
from collections.abc import Sequence

HIGHER_IS_BETTER = ('requests a second', 'MB a second', 'MB of values', 'gain of a second thread')


def figure_text(figure: float) -> str:
    return f'{figure:,.0f}' if abs(figure) >= 100 or figure == int(figure) else f'{figure:.2f}'


def spread_text(figures: list[float]) -> str:
    """The quartiles, if there are enough figures."""
    if len(figures) < 5:
        return ''
    low, _, high = statistics.quantiles(figures)
    return f' [{figure_text(low)} to {figure_text(high)}]'


def variant_text(figures: dict[int, list[float]], theirs: float) -> str:
    if not figures:
        return ''
    figure = statistics.median(figures[min(figures)])
    return figure_text(figure) + (f' ({figure / theirs:.2f})' if theirs > 0 else '')


def print_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    widths = [max(len(row[column]) for row in (head, *rows)) for column in range(len(head))]
    print()
    for row in (head, ['-' * width for width in widths], *rows):
        print('|', ' | '.join(cell.ljust(width) for cell, width in zip(row, widths)), '|')


class Tables:
    """Figures by what they measure, row, product and number of threads: one for each repeat or quiet turn."""

    def __init__(self, products: Sequence[str]) -> None:
        self.products = products  # Dunlin is the last one.
        self.figures: dict[str, dict[str, dict[str, dict[int, list[float]]]]] = {}

    def add(self, title: str, row: str, product: str, figure: float, threads: int = 1) -> None:
        self.figures.setdefault(title, {}).setdefault(row, {}).setdefault(product, {}).setdefault(threads, []).append(figure)

    def print(self) -> None:
        """Each product has the median of its best number of threads. The ratio is Dunlin's to the better peer's.

        Other names than the products' are set-ups of Dunlin, or the bare loop. Each gets a last column, with its ratio."""
        for title, rows in self.figures.items():
            best = max if title.startswith(HIGHER_IS_BETTER) else min
            lines, ratios = [], []
            variants = sorted({name for products in rows.values() for name in products} - set(self.products))
            for row, products in rows.items():
                cells, figures = [], {}
                for name in self.products:
                    medians = {threads: statistics.median(repeats) for threads, repeats in products.get(name, {}).items()}
                    if not medians:
                        cells.append('')
                        continue
                    threads = best(medians, key=medians.__getitem__)
                    figures[name] = medians[threads]
                    cells.append(figure_text(figures[name]) + spread_text(products[name][threads]) +
                                 (f' ({threads} threads)' if len(medians) > 1 else ''))
                ours = figures.pop(self.products[-1], None)
                theirs = best(figures.values(), default=0) if len(figures) == len(self.products) - 1 else 0
                ratio = ours / theirs if ours is not None and theirs > 0 else None
                ratios += [ratio] if ratio and ratio > 0 else []
                lines.append([row, *cells, '' if ratio is None else f'{ratio:.2f}',
                              *(variant_text(products.get(name, {}), theirs) for name in variants)])
            if len(ratios) > 2:
                blank = [''] * len(self.products)
                lines += [['geometric mean', *blank, f'{statistics.geometric_mean(ratios):.2f}'],
                          ['worst', *blank, f'{(min if best is max else max)(ratios):.2f}']]
            head = [title, *self.products, 'ratio', *variants]
            print_table(head, [line + [''] * (len(head) - len(line)) for line in lines])

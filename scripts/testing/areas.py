"""The areas of tests/areas.toml: which unit tests and which system tests concern one part of the product."""
import dataclasses
import pathlib
import tomllib


@dataclasses.dataclass(frozen=True)
class Area:
    suites: list[str]  # Of meson.
    files: list[str]  # NAME stands for tests/system/test_NAME.py.


def read_areas(path: pathlib.Path) -> dict[str, Area]:
    return {name: Area(area['suites'].split(), area['files'].split()) for name, area in tomllib.loads(path.read_text()).items()}

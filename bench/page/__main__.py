"""Write the performance page from the newest runs (`make bench NAME=page`)."""

import sys

from servers import REPOSITORY

from . import charts, svg, text


def main() -> None:
    try:
        runs = text.load_runs()
        contents = text.render(runs)
    except (FileNotFoundError, ValueError) as error:
        sys.exit(str(error))
    for path, content in contents.items():
        path.write_text(content, "utf-8")
        print(f"wrote {path.relative_to(REPOSITORY)}")
    for name, draw in (
        ("sweep", charts.draw_sweep),
        ("zones", charts.draw),
        ("local", charts.draw),
    ):
        path = text.PAGE.with_name(f"performance-{name}.svg")
        svg.save(draw(runs[name]["data"]), path)
        print(f"wrote {path.relative_to(REPOSITORY)}")


if __name__ == "__main__":
    main()

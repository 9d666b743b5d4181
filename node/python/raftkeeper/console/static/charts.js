// Draws the overview's charts with uPlot, from the JSON in the `data-charts` attribute of the live region.

const HEIGHT = 168;
const plots = new Map();

const trim = (value) => String(Number(value.toPrecision(3)));
function scale(value, base, units) {
  const power = value < base ? 0 : Math.min(Math.floor(Math.log(value) / Math.log(base)), units.length - 1);
  return trim(value / base ** power) + units[power];
}
const formats = {
  rate: (value) => scale(value, 1000, ["", "k", "M"]),
  ms: (value) => scale(value, 1000, [" ms", " s"]),
  bytes: (value) => scale(value, 1024, [" B", " KiB", " MiB", " GiB"]),
};
const clock = (timeS) => new Date(timeS * 1000).toISOString().slice(11, 19);

// A canvas cannot use CSS variables, so resolve them through an element.
function resolveColor(element, variable) {
  element.style.color = `var(${variable})`;
  const color = getComputedStyle(element).color;
  element.style.color = "";
  return color;
}

function showLatestValues(plot) {
  if (plot.cursor.idx != null) return;
  // The last point is incomplete until every member has taken its sample.
  queueMicrotask(() => plot.setLegend({ idx: plot.data[0].length - 2 }));
}

// A value between two gaps has no line, so it needs a point.
function isolatedPoints(plot, column) {
  const values = plot.data[column];
  return [...values.keys()].filter((at) => values[at] != null && values[at - 1] == null && values[at + 1] == null);
}

function createPlot(element, chart) {
  const format = formats[chart.unit];
  const axis = {
    stroke: resolveColor(element, "--muted"),
    font: `11px ${getComputedStyle(element).fontFamily}`,
    ticks: { show: false },
    grid: { stroke: resolveColor(element, "--line"), width: 1 },
  };
  const color = (id) => resolveColor(element, `--series-${((id - 1) % 5) + 1}`);
  const series = chart.members.map((id) => ({
    label: `Member ${id}`,
    stroke: color(id),
    width: 1.5,
    points: { show: false, size: 4, width: 0, fill: color(id), filter: isolatedPoints },
    value: (_plot, value) => (value == null ? "–" : format(value)),
  }));
  const options = {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 24, 0, 0],
    hooks: { draw: [showLatestValues], setCursor: [showLatestValues] },
    cursor: { y: false, drag: { x: false }, sync: { key: "overview" } },
    scales: { y: { range: (_plot, _min, max) => [0, max > 0 ? max * 1.15 : 1] } },
    axes: [
      { ...axis, grid: { show: false }, size: 26, space: 80, values: (_plot, ticks) => ticks.map(clock) },
      {
        ...axis,
        size: 58,
        space: 34,
        incrs: chart.unit === "bytes" ? Array.from({ length: 40 }, (_, power) => 2 ** power) : undefined,
        values: (_plot, ticks) => ticks.map(format),
      },
    ],
    series: [{ label: "UTC", class: "u-time", value: (_plot, timeS) => (timeS == null ? "" : clock(timeS)) }, ...series],
  };
  element.replaceChildren();
  return new uPlot(options, chart.columns, element);
}

function draw() {
  const charts = JSON.parse(document.querySelector("[data-charts]")?.dataset.charts ?? "{}");
  for (const [name, chart] of Object.entries(charts)) {
    const element = document.querySelector(`[data-chart="${name}"]`);
    if (!element || chart.columns[0].length < 2) continue;
    const members = chart.members.join();
    const existing = plots.get(name);
    if (existing?.members === members && existing.element === element) {
      existing.plot.setData(chart.columns);
    } else {
      existing?.plot.destroy();
      plots.set(name, { members, element, plot: createPlot(element, chart) });
    }
  }
}

function redraw() {
  for (const entry of plots.values()) entry.members = null;
  draw();
}

document.addEventListener("htmx:afterSwap", draw);
document.addEventListener("themechange", redraw);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", redraw);
addEventListener("resize", () => {
  for (const { plot, element } of plots.values()) plot.setSize({ width: element.clientWidth, height: HEIGHT });
});
draw();

// SPDX-License-Identifier: MIT
// Lines over the last minutes, as SVG.

export const SPAN_MAX_MS = 300000;
const SPANS_MS = [30000, 60000, 120000, SPAN_MAX_MS];
const GAP_MS = 5000; // a line is broken where the page had no figures for so long
const HEIGHT = 130, TOP = 8, BOTTOM = 112, LEFT = 66;

function shape(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes))
    element.setAttribute(name, value);
  element.append(...children);
  return element;
}

// The least of 1, 2, 4, 10, 20, ... times a power of base that is not below value.
function roundUp(value, base) {
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  return unit * ([1, 2, 4, 10, 20, 40, 100, 200, 400].find(step => unit * step >= value) ?? base);
}

// points: [{at, ...}], the oldest first. value(point, name) is a number, or null if there is none.
// least: the lowest top of the scale.
export function plot(width, points, {names, value, text, base, least}) {
  const end = points.at(-1)?.at ?? 0;
  const span = SPANS_MS.find(ms => ms >= end - (points[0]?.at ?? 0)) ?? SPAN_MAX_MS;
  const values = names.flatMap(name => points.map(point => value(point, name) ?? 0));
  const top = roundUp(Math.max(least, ...values), base);
  const x = at => (width - 2 - (end - at) / span * (width - 2 - LEFT)).toFixed(1);
  const y = number => (BOTTOM - number / top * (BOTTOM - TOP)).toFixed(1);
  const svg = shape("svg", {class: "plot", viewBox: `0 0 ${width} ${HEIGHT}`, "aria-hidden": true});
  for (const level of [0, top / 2, top]) {
    svg.append(shape("line", {x1: LEFT, x2: width, y1: y(level), y2: y(level)}),
               shape("text", {x: LEFT - 6, y: y(level), dy: 4, "text-anchor": "end"},
                     level ? text(level) : "0"));
  }
  const ago = span < 60000 ? `${span / 1000} s ago` : `${span / 60000} min ago`;
  svg.append(shape("text", {x: LEFT, y: HEIGHT - 3}, ago),
             shape("text", {x: width, y: HEIGHT - 3, "text-anchor": "end"}, "now"));
  for (const name of names) {
    let d = "", last = -Infinity;
    for (const point of points) {
      const number = value(point, name), place = `${x(point.at)} ${y(number)}`;
      if (number !== null)
        d += point.at - last > GAP_MS ? `M${place}h0` : `L${place}`;
      last = number === null ? -Infinity : point.at;
    }
    svg.append(shape("path", {class: name, d}));
  }
  return svg;
}

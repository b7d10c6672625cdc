// Elements, numbers and charts. Whatever comes from the database becomes a text node, never markup.

const COLOURS = ['#3b73e0', '#e8873a', '#2fa37a', '#b45fd0', '#d9b526', '#39aec9', '#d95f87', '#7f8c3a'];
const HEAT = [[16, 20, 40], [62, 30, 110], [170, 50, 100], [240, 120, 40], [253, 244, 170]];
const HEAT_ROWS = 72;
const PERIOD_SECONDS = 5;

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element.addEventListener(name, value);
    else if (name === 'style') Object.assign(element.style, value);
    else if (value !== false && value != null) element.setAttribute(name, value);
  }
  element.append(...children.flat(Infinity).filter((child) => child !== false && child != null));
  return element;
}

export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);
const s = (tag, attributes = {}, ...children) => fill(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);

export const number = (value) => (value == null ? '–' : value.toLocaleString('en', { maximumFractionDigits: value >= 100 ? 0 : value >= 1 ? 1 : 2 }));
const time = (seconds) => new Date(seconds * 1000).toLocaleTimeString('en-GB');
const largest = (values) => values.reduce((most, value) => Math.max(most, value ?? 0), 0);
const colourOf = (worker) => (worker == null ? '#888' : COLOURS[(worker - 1) % COLOURS.length]);
export const swatch = (colour) => h('span', { class: 'swatch', style: { background: colour } });
export const workerName = (worker) => [swatch(colourOf(worker)), worker == null ? 'no leader' : `worker ${worker}`];

export function bytes(value) {
  if (value == null) return '–';
  const unit = Math.min(4, Math.floor(Math.log10(Math.max(1, value)) / 3));
  return `${number(Math.max(0, value) / 1000 ** unit)} ${['B', 'kB', 'MB', 'GB', 'TB'][unit]}`;
}

// A column is [title, cell of a row, class].
export function table(rows, columns, none) {
  if (!rows.length) return h('p', { class: 'faint' }, none);
  const head = h('tr', {}, columns.map(([title, , kind]) => h('th', { class: kind }, title)));
  return h('table', {}, head, rows.map((row) => h('tr', {}, columns.map(([, cell, kind]) => h('td', { class: kind }, cell(row))))));
}

// The least of 1, 2, 5, 10, 20, … that is not below the value.
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value || 1));
  return power * [1, 2, 5, 10].find((factor) => factor * power >= value);
}

function axes(width, height, top, show) {
  return [0, 0.5, 1].map((share) => {
    const y = height - share * (height - 8);
    return [s('line', { class: 'grid', x1: 64, x2: width, y1: y, y2: y }), s('text', { x: 58, y: y + 4, 'text-anchor': 'end' }, show(share * top))];
  });
}

// A series is [title, field of a row].
export function lineChart(rows, series) {
  if (rows.length < 2) return h('p', { class: 'faint' }, 'The first figures come within ten seconds.');
  const [width, height, first, last] = [620, 150, rows[0].at, rows.at(-1).at];
  const top = roundUp(largest(rows.flatMap((row) => series.map(([, field]) => row[field]))));
  const point = (row, field) => `${64 + ((row.at - first) / (last - first)) * (width - 64)},${height - (row[field] / top) * (height - 8)}`;
  const lines = series.map(([, field], at) =>
    s('polyline', { stroke: COLOURS[at], points: rows.filter((row) => row[field] != null).map((row) => point(row, field)).join(' ') }));
  const times = [s('text', { x: 64, y: height + 16 }, time(first)), s('text', { x: width, y: height + 16, 'text-anchor': 'end' }, time(last))];
  const legend = series.map(([title, field], at) => h('span', {}, swatch(COLOURS[at]), `${title} ${number(rows.at(-1)[field])}`));
  return [s('svg', { viewBox: `0 0 ${width} ${height + 20}`, role: 'img' }, axes(width, height, top, number), lines, times), h('div', { class: 'row' }, legend)];
}

// One bar for each slice of neighbouring partitions, stacked by owner.
export function partitionChart(rows) {
  const [width, height, slices] = [1000, 110, largest(rows.map((row) => row.slice))];
  const totals = new Array(slices + 1).fill(0);
  rows.forEach((row) => { totals[row.slice] += row.bytes ?? 0; });
  const [top, step, stacked] = [roundUp(largest(totals)), (width - 64) / slices, totals.map(() => 0)];
  const bars = rows.map((row) => {
    const size = Math.max(1.5, ((row.bytes ?? 0) / top) * (height - 8));
    stacked[row.slice] += size;
    const what = row.partitions === 1 ? `Partition ${row.id} from ${row.lower_bound ?? 'the first key'}` : `${row.partitions} of partitions ${row.first} to ${row.last}`;
    const place = { x: 64 + (row.slice - 0.95) * step, y: height - stacked[row.slice], width: step * 0.9, height: size, fill: colourOf(row.worker) };
    return s('rect', place, s('title', {}, `${what}: worker ${row.worker}, ${bytes(row.bytes)}, ${number(row.load)} requests/s`));
  });
  const workers = [...new Set(rows.map((row) => row.worker))].sort((left, right) => left - right).slice(0, 24);
  return [s('svg', { viewBox: `0 0 ${width} ${height + 6}`, role: 'img' }, axes(width, height, top, bytes), bars),
    h('div', { class: 'row' }, workers.map((worker) => h('span', {}, workerName(worker))))];
}

// The bytes of each worker, now and after a plan.
export function effectChart(rows) {
  const top = largest(rows.flatMap((row) => [row.now, row.after])) || 1;
  const bar = (field) => (row) => h('div', { class: 'row' },
    h('span', { style: { width: `${(60 * Math.max(0, row[field] ?? 0)) / top}%`, height: '12px', background: colourOf(row.worker) } }), bytes(row[field]));
  const chart = table(rows, [['', (row) => h('div', { class: 'row' }, h('span', {}, workerName(row.worker)))], ['Before', bar('now')], ['After', bar('after')]], '');
  chart.style.tableLayout = 'fixed';
  return chart;
}

function heatColour(share) {
  const place = Math.min(0.999, Math.sqrt(share)) * (HEAT.length - 1);
  const [low, high] = [HEAT[Math.floor(place)], HEAT[Math.floor(place) + 1]];
  return `rgb(${low.map((part, at) => Math.round(part + (high[at] - part) * (place % 1))).join(' ')})`;
}

// Spreads the load of each cell over the rows of its keys. A key's place is its rank among all that were sampled.
function heatGrid(cells) {
  const [first, keys] = [cells[0].at, largest(cells.map((cell) => cell.last_rank))];
  const [columns, rows] = [Math.round((cells.at(-1).at - first) / PERIOD_SECONDS) + 1, Math.min(HEAT_ROWS, keys)];
  const grid = Array.from({ length: columns }, () => Array.from({ length: rows }, () => ({ load: 0, most: 0, cell: null })));
  for (const cell of cells) {
    const [from, to] = [cell.first_rank, cell.last_rank].map((rank) => Math.floor(((rank - 1) / keys) * rows));
    const load = (cell.reads + cell.writes) / (to - from + 1);
    for (const place of grid[Math.round((cell.at - first) / PERIOD_SECONDS)].slice(from, to + 1)) {
      place.load += load;
      if (load > place.most) Object.assign(place, { most: load, cell });
    }
  }
  return { grid, columns, rows, first };
}

const keysOf = (cell) => (cell.first_rank === cell.last_rank ? `Key ${cell.first_key}` : `Keys ${cell.first_key} to ${cell.last_key}`);

// Time runs to the right and keys run down: a hot key is a bright line, and a moving tail a falling one.
export function heatMap(cells) {
  if (!cells.length) return h('p', { class: 'faint' }, 'No load by key in the last 15 minutes, or this role may not read all rows of the table.');
  const { grid, columns, rows, first } = heatGrid(cells);
  // The scale ends at a typical period's peak, so that one burst does not darken all the rest.
  const peaks = grid.map((column) => largest(column.map((place) => place.load))).filter((peak) => peak > 0).sort((left, right) => left - right);
  const [width, height, top] = [1440, 720, peaks[Math.floor(0.75 * (peaks.length - 1))]];
  const canvas = h('canvas', { width, height, id: 'heat', role: 'img', 'aria-label': 'Load by key and time' });
  const [pen, across, down] = [canvas.getContext('2d'), width / columns, height / rows];
  grid.forEach((column, x) => column.forEach((place, y) => {
    pen.fillStyle = heatColour(place.load / top);
    pen.fillRect(Math.floor(x * across), Math.floor(y * down), Math.ceil(across), Math.ceil(down));
  }));
  const newest = grid.at(-1).reduce((hottest, place, y) => (place.most > hottest.most ? { ...place, y } : hottest), { most: 0 });
  if (newest.cell && newest.cell.first_rank === newest.cell.last_rank) {
    Object.assign(pen, { fillStyle: '#fff', font: '26px system-ui, sans-serif', textAlign: 'right' });
    pen.fillText(keysOf(newest.cell), width - 12, newest.y * down < 40 ? (newest.y + 1) * down + 30 : newest.y * down - 10, width - 24);
  }
  const readout = h('p', { class: 'readout' }, 'Point at the map to see its keys.');
  canvas.addEventListener('mousemove', (event) => {
    const cell = grid[Math.floor((event.offsetX / canvas.clientWidth) * columns)]?.[Math.floor((event.offsetY / canvas.clientHeight) * rows)]?.cell;
    readout.textContent = cell ? `${keysOf(cell)} at ${time(cell.at)}: ${number(cell.reads)} reads/s, ${number(cell.writes)} writes/s` : 'No load.';
  });
  const ramp = `linear-gradient(to right, ${[0, 0.06, 0.25, 0.56, 1].map((share) => `${heatColour(share)} ${100 * share}%`).join(', ')})`;
  const scale = h('span', { class: 'row' }, '0', h('span', { class: 'scale', style: { background: ramp } }), `${number(top)}+ requests/s`);
  return [canvas, h('div', { class: 'row faint', style: { justifyContent: 'space-between', margin: 0 } }, h('span', {}, time(first)), scale, h('span', {}, time(cells.at(-1).at))), readout];
}

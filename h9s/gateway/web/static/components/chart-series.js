// Sums and summaries of usage over time. Pure. A point is `[milliseconds since 1970, value]`.

/** The points of a NodeUsage or of a container: in cores for "cpu", in bytes for "memory". */
export function pointsOf({ times, cpuMillis, memoryBytes }, resource) {
  return times.map((time, index) => [time * 1000, resource === "cpu" ? cpuMillis[index] / 1000 : memoryBytes[index]]);
}

/**
 * Combine several series into one with a point every `step` and one for the newest moment. Nodes measure at different
 * moments, so each series gives its nearest point, if that is within a step. `combine` gets these values.
 */
export function combined(series, step, combine) {
  const filled = series.filter((points) => points.length);
  if (filled.length < 2) return filled[0]?.map(([time, value]) => [time, combine([value])]) ?? [];
  const last = Math.max(...filled.map((points) => points.at(-1)[0]));
  const first = Math.min(...filled.map((points) => points[0][0]));
  // Multiples of the step, so that old points keep still while new ones come.
  const times = [];
  for (let time = Math.round(first / step) * step; time < last - step / 3; time += step) times.push(time);
  const places = filled.map(() => 0);
  const result = [];
  for (const time of [...times, last]) {
    const values = [];
    for (const [index, points] of filled.entries()) {
      const distance = (place) => Math.abs((points[place]?.[0] ?? Infinity) - time);
      while (distance(places[index] + 1) <= distance(places[index])) places[index]++;
      if (distance(places[index]) < step) values.push(points[places[index]][1]);
    }
    if (values.length) result.push([time, combine(values)]);
  }
  return result;
}

export const sum = (values) => values.reduce((total, value) => total + value, 0);
export const average = (values) => sum(values) / values.length;
export const highest = (values) => values.reduce((most, value) => Math.max(most, value), 0);

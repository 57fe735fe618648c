// The ticks and lines of a time series plot. Pure. A point is `[milliseconds since 1970, value]`.

const TIME_STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 10800, 21600].map((s) => s * 1000);

/** Round values from 0 to at least `highest`, in four steps at most. `isBinary`: round in powers of two. */
export function valueTicks(highest, isBinary) {
  const least = (highest > 0 ? highest : 1) / 4;
  const power = 10 ** Math.floor(Math.log10(least));
  const step = isBinary
    ? 2 ** Math.ceil(Math.log2(least))
    : [1, 2, 5, 10].map((factor) => factor * power).find((each) => each >= least);
  const steps = Math.ceil((least * 4) / step - 1e-9);
  return Array.from({ length: steps + 1 }, (_, index) => Number((index * step).toPrecision(12)));
}

/** About `most` round times between `from` and `to`, or fewer. */
export function timeTicks(from, to, most) {
  const step = TIME_STEPS.find((each) => (to - from) / each <= most) ?? (to - from) / most;
  const times = [];
  for (let time = Math.ceil(from / step) * step; time <= to; time += step) times.push(time);
  return { times, step };
}

/** The runs of points that have a value and are at most `gap` apart. */
export function runsOf(points, gap) {
  const runs = [];
  let last = null;
  for (const point of points) {
    if (Number.isFinite(point[1])) {
      if (!last || point[0] - last[0] > gap) runs.push([]);
      runs.at(-1).push(point);
      last = point;
    } else last = null;
  }
  return runs;
}

/** The point that is nearest to `time`, if one is at most `within` away. */
export function nearest(points, time, within = Infinity) {
  let best;
  for (const point of points) {
    const distance = Math.abs(point[0] - time);
    if (distance <= within) [best, within] = [point, distance];
  }
  return best;
}

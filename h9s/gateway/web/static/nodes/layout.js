// Where the cards of the map are, and where the arrow keys lead. Pure. Lengths are in rem, as in nodes.css.

const GAP = 0.75;
const PADDING = 0.875;
const BORDERS = 0.125;
const HEAD = 3;
const METERS = 2.75;
const SIZES = {
  named: { card: 22, pod: 12, podHeight: 2.875, podGap: 0.375 },
  dense: { card: 15, pod: 1.25, podHeight: 1.25, podGap: 0.25 },
};

const fitting = (room, size, gap) => Math.max(Math.floor((room + gap) / (size + gap)), 1);

/** The pods of a group, and its link to the rest. */
export const cellCount = (group) => group.pods.length + (group.hidden ? 1 : 0);

/** `{columns, perLine, rows, height}`, where a row is `{top, height}`. `isNamed`: pods have room for their names. */
export function layOut(groups, width, isNamed) {
  const sizes = isNamed ? SIZES.named : SIZES.dense;
  // The card of the waiting pods comes and goes. It must not change the others.
  const columns = Math.min(fitting(width, sizes.card, GAP), Math.max(groups.filter((each) => each.name).length, 2));
  const room = (width - GAP * (columns - 1)) / columns - 2 * PADDING - BORDERS;
  const perLine = fitting(room, sizes.pod, sizes.podGap);
  const rows = [];
  let top = 0;
  for (let first = 0; first < groups.length; first += columns) {
    const heights = groups.slice(first, first + columns).map((group) => {
      const lines = Math.max(Math.ceil(cellCount(group) / perLine), 1);
      const pods = lines * (sizes.podHeight + sizes.podGap) - sizes.podGap;
      return BORDERS + HEAD + (group.node ? METERS : 0) + pods + PADDING;
    });
    rows.push({ top, height: Math.max(...heights) });
    top += rows.at(-1).height + GAP;
  }
  return { columns, perLine, rows, height: Math.max(top - GAP, 0) };
}

/** The numbers of the rows that reach between `from` and `to`. */
export function rowsBetween({ rows }, from, to) {
  return rows.flatMap(({ top, height }, number) => (top + height >= from && top <= to ? [number] : []));
}

/**
 * The place to which a key leads from `[group, cell]`; undefined for other keys. Both are positions, and the
 * cell -1 is the head of the card.
 */
export function move([group, cell], key, groups, { columns, perLine }) {
  const head = (wanted) => (wanted >= 0 && wanted < groups.length ? [wanted, -1] : [group, cell]);
  const last = cellCount(groups[group]) - 1;
  const isInLastRow = Math.floor(group / columns) === Math.floor((groups.length - 1) / columns);
  const below = isInLastRow ? [group, cell] : head(Math.min(group + columns, groups.length - 1));
  const isInLastLine = Math.floor(cell / perLine) === Math.floor(last / perLine);
  switch (key) {
    case "ArrowRight":
      return cell < 0 || cell === last ? head(group + 1) : [group, cell + 1];
    case "ArrowLeft":
      return cell < 0 ? head(group - 1) : [group, cell - 1];
    case "ArrowDown":
      return isInLastLine ? below : [group, cell < 0 ? 0 : Math.min(cell + perLine, last)];
    case "ArrowUp":
      return cell < 0 ? head(group - columns) : [group, Math.max(cell - perLine, -1)];
    case "PageDown":
      return below;
    case "PageUp":
      return head(group - columns);
    case "Home":
      return head(0);
    case "End":
      return head(groups.length - 1);
    default:
      return undefined;
  }
}

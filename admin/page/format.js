
// ---- Numbers and text ----

const number = n => n.toLocaleString("en", { maximumFractionDigits: n < 10 ? 1 : 0 });
const clock = t => new Date(t).toLocaleTimeString("en-GB");

function duration(ms) {
  const [size, unit] = [[864e5, "d"], [36e5, "h"], [6e4, "min"], [1e3, "s"], [1, "ms"]].find(([size]) => ms >= size) || [1e-3, "µs"];
  return `${number(Math.max(0, ms) / size)}\u00a0${unit}`;
}

function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, n)) / 10));
  return `${number(n / 1024 ** power)}\u00a0${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

const listed = (...parts) => parts.filter(Boolean).join(" · ");

const waits = new Map([
  ["turn", "its turn"], ["state", "the leader's state machine or disk"], ["rate_limit", "the rate limit"],
  ["receiver", "the receiver or the link"], ["restore", "the receiver to restore it"],
]);
const waitText = code => waits.get(code) ?? code;

// progressText has no total for a state that is streamed, because its size is unknown until the end.
const progressText = ({ done, total, bytes_per_second }) => `${bytes(done)}${total ? " of " + bytes(total) : " so far"}, ${bytes(bytes_per_second)}/s`;

function setText(element, words) {
  const shown = printable(words);
  if (element.textContent !== shown) element.textContent = shown;
}

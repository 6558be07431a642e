// Puts figures and names into words.

export const count = (n, one, many = `${one}s`) => `${n} ${n === 1 ? one : many}`;
export const size = (n) => (n >= 2 ** 30 ? `${(n / 2 ** 30).toFixed(1)} GiB` : `${(n / 2 ** 20).toFixed(1)} MiB`);
export const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" }).format;

// printable replaces control characters by "?", as mosixctl does. Some would reverse the text around them.
export const printable = (text) => text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, "?");

export function duration(seconds) {
  const s = Math.round(seconds);
  if (s < 10) return `${seconds.toFixed(1)} s`;
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min`;
  return `${Math.floor(s / 86400)} d ${Math.floor(s / 3600) % 24} h`;
}

const LEAST_GAIN = 0.05; // seconds; as in mosixctl gains
export const isLoss = (seconds) => seconds <= -LEAST_GAIN;

export function saving(seconds) {
  if (isLoss(seconds)) return `lost ${duration(-seconds)}`;
  return seconds < LEAST_GAIN ? "saved nothing" : `saved ${duration(seconds)}`;
}

// some names the first three items.
export const some = (names) => names.slice(0, 3).join(", ") + (names.length > 3 ? ` and ${names.length - 3} more` : "");

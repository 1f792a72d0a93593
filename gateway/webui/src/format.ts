// Formatting helpers. The output matches the CLI (see the Go packages prose and render).
import type * as v1 from "./v1";

/** Control and formatting characters, except the joiners that some languages and emoji need. */
const controlCharacters = /(?![\u200c\u200d])[\p{C}\p{Zl}\p{Zp}]/gu;

/** escapeControlChars replaces characters that could hide or reorder text with visible escape sequences. */
export function escapeControlChars(text: string): string {
  return text.replace(controlCharacters, (character) => {
    const code = character.codePointAt(0)!;
    const hex = (digits: number) => code.toString(16).padStart(digits, "0");
    if (code < 0x80) {
      return character === "\n" ? "\\n" : `\\x${hex(2)}`;
    }
    return code <= 0xffff ? `\\u${hex(4)}` : `\\U${hex(8)}`;
  });
}

// Characters that sh, bash, zsh, fish, PowerShell or cmd interprets inside each kind of quotes.
// PowerShell accepts typographic quotes, and cmd ignores single quotes.
const specialInDoubleQuotes = /["$`\\!%“”„]/;
const specialInSingleQuotes = /['\\‘’‚‛"&|<>^]/;

const toOctalEscapes = (text: string) => Array.from(new TextEncoder().encode(text), (b) => `\\${b.toString(8).padStart(3, "0")}`).join("");

/**
 * shellArg quotes an argument. The text is untrusted and the user's shell is unknown, so it only uses quotes that
 * no shell can break out of, and otherwise leaves the special characters to printf. See prose.SafeShellArg in Go.
 */
function shellArg(text: string, placeholder: string): string {
  const fits = (part: string, special: RegExp) => escapeControlChars(part) === part && !special.test(part);
  if (/^[\w/.:][\w/.:+@=-]*(\/#state)?$/.test(text)) return text;
  if (fits(text, specialInDoubleQuotes)) return `"${text}"`;
  if (fits(text, specialInSingleQuotes)) return `'${text}'`;
  if (/\0|\n$/.test(text)) return placeholder; // command substitution would drop these
  const isPlain = (c: string) => fits(c, specialInDoubleQuotes) && fits(c, specialInSingleQuotes) && !"()".includes(c);
  const format = Array.from(text, (c) => (isPlain(c) ? c : toOctalEscapes(c))).join("");
  return `"$(printf '${format.replace(/^-/, toOctalEscapes)}')"`;
}

/** formatCommand builds a CLI command line. The path may come from an untrusted URL, so it must never be parsed as a flag. */
export function formatCommand(name: string, path = "", flags: Record<string, string | boolean | undefined> = {}): string {
  const words = ["lockstep", name];
  if (path.startsWith("/")) {
    words.push(shellArg(path, "PATH"));
  }
  for (const [flag, value] of Object.entries(flags)) {
    if (value) {
      words.push(value === true ? `--${flag}` : `--${flag} ${shellArg(value, flag.toUpperCase())}`);
    }
  }
  return words.join(" ");
}

export const formatCount = (n: number | string = 0) => Number(n).toLocaleString("en-US");

export const pluralize = (n: number | string = 0, singular: string, plural = `${singular}s`) =>
  `${formatCount(n)} ${Number(n) === 1 ? singular : plural}`;

/** nsToMs converts the API's nanoseconds to milliseconds, which the UI uses throughout. */
export const nsToMs = (ns = "0") => Number(ns) / 1e6;

export const second = 1000;
export const minute = 60 * second;
export const hour = 60 * minute;
export const day = 24 * hour;

export function formatDuration(time: number): string {
  function inUnits(large: number, largeName: string, small: number, smallName: string): string {
    const rest = Math.floor((time % large) / small);
    return `${Math.floor(time / large)}${largeName}${rest ? rest + smallName : ""}`;
  }
  if (time < second) return `${Math.max(0, Math.floor(time))}ms`;
  if (time < 10 * second) return `${Math.floor(time / 100) / 10}s`;
  if (time < minute) return `${Math.floor(time / second)}s`;
  if (time < hour) return inUnits(minute, "m", second, "s");
  if (time < day) return inUnits(hour, "h", minute, "m");
  return inUnits(day, "d", hour, "h");
}

const timeFormat = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const dateTimeFormat = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "long" });

export const timeOfDay = (unix: number) => timeFormat.format(unix);
export const dateAndTime = (unix: number) => dateTimeFormat.format(unix);

export function formatBytes(bytes: number): string {
  const power = Math.min(4, Math.floor(Math.log10(Math.max(bytes, 1)) / 3));
  return `${Number((bytes / 1000 ** power).toPrecision(3))} ${["B", "kB", "MB", "GB", "TB"][power]}`;
}

/** formatEnum turns END_REASON_SESSION_EXPIRED into "session expired". */
export const formatEnum = (value = "") =>
  value
    .replace(/^(MODE|END_REASON|EVENT_KIND)_/, "")
    .replaceAll("_", " ")
    .toLowerCase();

export const formatMode = (request: { mode?: v1.ModeJson; permits?: number }) =>
  request.permits ? pluralize(request.permits, "permit") : formatEnum(request.mode);

/** toSentence capitalizes a message and adds a period. Leading identifiers such as "n1" are not capitalized. */
export const toSentence = (text = "") => text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/([^.])$/, "$1.");

export const fromBase64 = (data = "") => new TextDecoder().decode(Uint8Array.from(atob(data), (byte) => byte.charCodeAt(0)));

export const compareText = (a = "", b = "") => Number(a > b) - Number(a < b);

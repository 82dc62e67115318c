/** Reads what a program has written for a terminal: keeps its text and colours, and drops all other codes. */

/** A part of a line that has one style. */
export interface Span {
  text: string;
  /** The names of its classes. */
  style: string;
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: these are the codes
const CODES = /(\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|[ -/]*[0-~])|\r*\n|\r+)/;
// biome-ignore lint/suspicious/noControlCharactersInRegex: as above
const CONTROLS = /[\0-\x08\x0b-\x1f\x7f]/g;

/** The index has a bit for red, green and blue. Black and white are the colour of the text, which is always readable. */
const COLOURS = ["", "red", "green", "yellow", "blue", "magenta", "cyan", ""];

/** Returns the nearest of the basic colours. */
function basic(rgb: number[]): number {
  const middle = (Math.max(...rgb) + Math.min(...rgb)) / 2;
  return rgb.reduce((bits, part, place) => bits | (Number(part > middle) << place), 0);
}

/** Returns the basic colour for one of 256. */
function indexed(number: number): number {
  const cube = number - 16;
  if (cube < 0) return number % 8;
  return cube < 216 ? basic([Math.floor(cube / 36), Math.floor(cube / 6) % 6, cube % 6]) : 0;
}

interface Pen {
  colour: number;
  isBold: boolean;
}

/** Applies the numbers of a code such as `ESC [ 1;31 m`. Backgrounds are ignored. */
function select(pen: Pen, numbers: number[]): void {
  for (let code = numbers.shift(); code !== undefined; code = numbers.shift()) {
    if (code === 0 || code === 39) pen.colour = 0;
    if (code === 0 || code === 1 || code === 22) pen.isBold = code === 1;
    if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) pen.colour = code % 10;
    if (code === 38 || code === 48) {
      const colour = numbers.shift() === 5 ? indexed(numbers.shift() ?? 0) : basic(numbers.splice(0, 3));
      if (code === 38) pen.colour = colour;
    }
  }
}

/** Returns the lines. Of a line that a progress bar has overwritten, only the last version stays. */
export function linesOf(raw: string): Span[][] {
  const lines: Span[][] = [];
  const pen: Pen = { colour: 0, isBold: false };
  let line: Span[] = [];
  let isOverwritten = false;
  // The odd parts are codes.
  for (const [place, part] of raw.split(CODES).entries()) {
    if (place % 2 === 0) {
      const text = part.replace(CONTROLS, "");
      if (!text) continue;
      if (isOverwritten) line = [];
      isOverwritten = false;
      line.push({ text, style: `${COLOURS[pen.colour] ?? ""}${pen.isBold ? " bold" : ""}` });
    } else if (part.endsWith("\n")) {
      lines.push(line);
      line = [];
    } else if (part.startsWith("\r")) isOverwritten = true;
    else if (part[1] === "[" && part.endsWith("m")) select(pen, part.slice(2, -1).split(";").map(Number));
  }
  return line.length > 0 ? [...lines, line] : lines;
}

export const textOf = (line: Span[]): string => line.map(({ text }) => text).join("");

/** Returns the text without codes. */
export const plain = (raw: string): string => linesOf(raw).map(textOf).join("\n");

/** Random choices that SEED repeats. */

export const SEED = Number(process.env.SEED ?? 1);

/** Returns `random`, which gives a number below `end` by xorshift, and `pick`, which gives one of some items. */
export function randomNumbers(seed) {
  let state = seed;
  function random(end) {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return (state >>> 0) % end;
  }
  return { random, pick: (items) => items[random(items.length)] };
}

/** Line icons, 16 by 16. */

const PATHS = {
  back: "M10 3 5 8l5 5",
  backup: "M3 4c0-2.3 10-2.3 10 0s-10 2.3-10 0v8c0 2.3 10 2.3 10 0V4M3 8c0 2.3 10 2.3 10 0",
  bell: "M4 11V7a4 4 0 0 1 8 0v4l1 1H3zM7 14h2",
  close: "m4 4 8 8m0-8-8 8",
  command: "m3 4.5 3.5 3.5L3 11.5M8.5 12H13",
  copy: "M5.5 5.5v-3h8v8h-3M2.5 5.5h8v8h-8z",
  down: "m4 6 4 4 4-4",
  download: "M8 2.5v8m-3.5-3L8 11l3.5-3.5M3 13.5h10",
  edit: "m3 13 .6-2.8L11 2.8l2.2 2.2-7.4 7.4z",
  freeze: "M8 2v12M2.8 5l10.4 6M2.8 11l10.4-6",
  help: "M8 14A6 6 0 1 0 8 2a6 6 0 0 0 0 12zM6.2 6.5A1.8 1.8 0 1 1 8 8.3v.7M8 11.3h.01",
  moon: "M13 9.5A5.5 5.5 0 0 1 6.5 3a5.5 5.5 0 1 0 6.5 6.5z",
  more: "M2.5 7.5h.8v.8h-.8zm5 0h.8v.8h-.8zm5 0h.8v.8h-.8z",
  next: "m6 3 5 5-5 5",
  pause: "M5.5 3v10M10.5 3v10",
  ping: "M1.5 8h3L6 3.5l3.5 9L11 8h3.5",
  play: "M5 3v10l8-5z",
  plus: "M8 3v10M3 8h10",
  queue: "M3 4h10M3 8h10M3 12h6",
  refresh: "M13 8a5 5 0 1 1-1.5-3.5M13 2v3h-3",
  search: "M7 12A5 5 0 1 0 7 2a5 5 0 0 0 0 10zm3.5-1.5L14 14",
  sun: "M8 11a3 3 0 1 0 0-6 3 3 0 0 0 0 6zM8 1v1.5M8 13.5V15M1 8h1.5M13.5 8H15M3 3l1 1m8 8 1 1m0-10-1 1m-8 8-1 1",
  system: "M2 3h12v8H2zM6 14h4M8 11v3",
  trash: "M3 4.5h10M6 4.5v-2h4v2m-5.5 0 .5 9h6l.5-9",
  up: "m4 10 4-4 4 4",
  warning: "M8 2 1.5 13.5h13zM8 6.5v3.5M8 12h.01",
  webhook: "M8 14A6 6 0 1 0 8 2a6 6 0 0 0 0 12zM2 8h12M8 2c-3 3-3 9 0 12 3-3 3-9 0-12",
  wrap: "M2.5 4h11M2.5 8h9a2 2 0 0 1 0 4H8m1.5-1.5L8 12l1.5 1.5M2.5 12H5",
} as const;

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 16 16" width="16" height="16" fill="none" stroke="currentColor" stroke-width="1.5" stroke-linecap="round" stroke-linejoin="round" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}

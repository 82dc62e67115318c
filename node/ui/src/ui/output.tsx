/** The output of an attempt, from its end: follows it while it runs, searches and downloads it. It is untrusted, so it is only text. */

import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { ApiError, requestWithHeaders, urlOf } from "../api/client";
import { count, plural } from "../format";
import { screenWidth, wrapping } from "../state";
import { Button, CopyButton, Search } from "./controls";
import { Icon } from "./icons";
import { linesOf, type Span, textOf } from "./terminal";
import "../styles/output.css";

/** Longer outputs lose their start while the page follows them. The complete text is loaded at the end. */
const FOLLOWED = 1 << 20;
/** The lines that are on the page at once. The search covers all. */
const SHOWN = 2_000;
/** The matches that are marked before the current one, and after it. */
const MARKED = 500;

interface Output {
  text: string;
  isComplete: boolean;
  /** The reason why only the last lines are available. */
  note: string | null;
}

/** Reads the output until the attempt has ended. It polls, because a request that waits takes one of the six connections of all tabs. */
function useOutput(path: string, attempt: number): Output | ApiError | undefined {
  const [output, setOutput] = useState<Output | ApiError>();
  useEffect(() => {
    const controller = new AbortController();
    const read = (more?: { from: string | null }) =>
      requestWithHeaders<string>("GET", path, { query: { attempt, ...more }, signal: controller.signal });
    const isComplete = (headers: Headers) => headers.get("Campanile-Output-Complete") === "true";
    const follow = async () => {
      let [text, headers] = await read();
      while (!isComplete(headers)) {
        setOutput({ text, isComplete: false, note: null });
        const [part, next] = await read({ from: headers.get("Campanile-Output-Next") });
        text = (text + part).slice(-FOLLOWED);
        headers = next;
        if (isComplete(next)) [text, headers] = await read();
        else await new Promise((resolve) => setTimeout(resolve, document.hidden ? 3_000 : part ? 200 : 1_000));
      }
      setOutput({ text, isComplete: true, note: headers.get("Campanile-Output-Note") });
    };
    setOutput(undefined);
    follow().catch((error) => controller.signal.aborted || setOutput(error));
    return () => controller.abort();
  }, [path, attempt]);
  return output;
}

type Match = [line: number, from: number, to: number];

function search(texts: string[], wanted: string): Match[] {
  if (!wanted) return [];
  const pattern = new RegExp(wanted.replace(/[.*+?^${}()|[\]\\]/g, "\\$&"), "gi");
  return texts.flatMap((text, line) =>
    Array.from(text.matchAll(pattern), ({ index, 0: found }): Match => [line, index, index + found.length]),
  );
}

/** Returns the spans of a line, with marks. A match can cover several spans. */
function marked(spans: Span[], matches: Match[], current: Match | undefined): ComponentChildren {
  let end = 0;
  return spans.map(({ text, style }) => {
    const start = end;
    end += text.length;
    const parts: ComponentChildren[] = [];
    let done = 0;
    for (const match of matches.filter(([, from, to]) => from < end && to > start)) {
      const from = Math.max(0, match[1] - start);
      parts.push(
        text.slice(done, from),
        <mark class={match === current ? "current" : ""}>{text.slice(from, match[2] - start)}</mark>,
      );
      done = match[2] - start;
    }
    parts.push(text.slice(done));
    return style ? <span class={style}>{parts}</span> : parts;
  });
}

/** `children` begin the bar above the output. */
export function OutputView({
  firing,
  attempt,
  children,
}: {
  firing: string;
  attempt: number;
  children: ComponentChildren;
}) {
  const path = `/v1/firings/${firing}/output`;
  const output = useOutput(path, attempt);
  const [wanted, setWanted] = useState("");
  /** Counts from the last match, where a search starts. */
  const [steps, setSteps] = useState(0);
  /** The line in the middle of the shown ones, if the user has asked for others than the last. */
  const [middle, setMiddle] = useState<number>();
  const box = useRef<HTMLDivElement>(null);
  const isAtEnd = useRef(true);

  const raw = output instanceof ApiError ? "" : (output?.text ?? "");
  const lines = useMemo(() => linesOf(raw), [raw]);
  const texts = useMemo(() => lines.map(textOf), [lines]);
  const matches = useMemo(() => search(texts, wanted), [texts, wanted]);
  const place = (((steps - 1) % matches.length) + matches.length) % matches.length;
  const current = matches[place];
  const first = Math.max(0, Math.min(lines.length - SHOWN, (middle ?? current?.[0] ?? Infinity) - SHOWN / 2));
  const later = lines.length - first - SHOWN;
  const isFollowed = output !== undefined && !(output instanceof ApiError) && !output.isComplete;

  useLayoutEffect(() => {
    box.current?.style.setProperty("--above", `${Math.round(box.current.getBoundingClientRect().top + scrollY)}px`);
    if (isAtEnd.current) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [lines, wrapping.value, screenWidth.value]);
  useLayoutEffect(() => {
    const found = box.current?.querySelector(middle === undefined ? ".current" : `[data-line="${middle + 1}"]`);
    found?.scrollIntoView({ block: "nearest", inline: "nearest" });
  }, [steps, wanted, middle]);
  const step = (by: number) => {
    setSteps(steps + by);
    setMiddle(undefined);
  };

  if (output === undefined || output instanceof ApiError || lines.length === 0) {
    const note =
      output instanceof ApiError
        ? output.message
        : output
          ? (output.note ?? (isFollowed ? "No output yet" : "There was no output"))
          : "Loading …";
    return (
      <>
        <div class="output-bar">{children}</div>
        <p class="output-note muted">{note}</p>
      </>
    );
  }
  const marks = new Map<number, Match[]>();
  for (const match of matches.slice(Math.max(0, place - MARKED), place + MARKED))
    marks.set(match[0], [...(marks.get(match[0]) ?? []), match]);
  return (
    <>
      {/* biome-ignore lint/a11y/noStaticElementInteractions: the key comes from the search field in it */}
      <div
        class="output-bar"
        onKeyDown={(event) =>
          event.key === "Enter" && event.target instanceof HTMLInputElement && step(event.shiftKey ? -1 : 1)
        }
      >
        {children}
        <Search
          value={wanted}
          placeholder="Search the output"
          onInput={(value) => {
            setWanted(value);
            setSteps(0);
            setMiddle(undefined);
          }}
        />
        {wanted && (
          <>
            <Button kind="quiet" icon="up" label="Previous match" disabled={!current} onClick={() => step(-1)} />
            <Button kind="quiet" icon="down" label="Next match" disabled={!current} onClick={() => step(1)} />
          </>
        )}
        <span class={wanted || isFollowed ? "muted" : "muted wide-only"} role="status">
          {wanted
            ? current
              ? `${count(place + 1)} of ${count(matches.length)}`
              : "No match"
            : isFollowed
              ? "Running, new lines appear here"
              : plural(lines.length, "line")}
        </span>
        <div class="end">
          <Button
            kind="quiet"
            icon="wrap"
            label="Wrap long lines"
            aria-pressed={wrapping.value === "on"}
            onClick={() => (wrapping.value = wrapping.value === "on" ? "off" : "on")}
          />
          <CopyButton text={() => texts.join("\n")} label="Copy the output" />
          <a
            class="button quiet icon-only"
            href={urlOf(`${path}?attempt=${attempt}`)}
            download={`${firing}-${attempt}.txt`}
            aria-label="Download the output"
            title="Download the output"
          >
            <Icon name="download" />
          </a>
        </div>
      </div>
      {output.note && <p class="output-note muted">{output.note}</p>}
      <div
        ref={box}
        class={`output ${wrapping.value === "on" ? "wrapped" : ""}`}
        style={{ "--digits": String(lines.length).length }}
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
        tabIndex={0}
        role="log"
        aria-live="off"
        aria-label="Output"
        onScroll={({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) =>
          (isAtEnd.current = scrollHeight - scrollTop - clientHeight < 8)
        }
      >
        {first > 0 && <Button onClick={() => setMiddle(first)}>Show earlier lines ({count(first)})</Button>}
        {lines.slice(first, first + SHOWN).map((spans, offset) => (
          <div key={first + offset} data-line={first + offset + 1}>
            {marked(spans, marks.get(first + offset) ?? [], current)}
          </div>
        ))}
        {later > 0 && <Button onClick={() => setMiddle(first + SHOWN)}>Show later lines ({count(later)})</Button>}
      </div>
    </>
  );
}

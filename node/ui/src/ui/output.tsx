/** The output of an attempt, from its end: follows it while it runs, searches and downloads it. It is untrusted, so it is only text. */

import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { type ApiError, requestWithHeaders, urlOf } from "../api/client";
import { count, plural } from "../format";
import { screenWidth, wrapping } from "../state";
import { Button, CopyButton, Search } from "./controls";
import { Icon } from "./icons";
import { linesOf, type Span, textOf } from "./terminal";
import "../styles/output.css";

/** Longer outputs lose their start while the page follows them. */
const FOLLOWED = 1 << 20;
/** The lines that are on the page at once. The search covers all. */
const SHOWN = 2_000;
/** The matches that are marked before the current one, and after it. */
const MARKED = 500;

interface Output {
  text: string;
  isComplete: boolean;
  /** True if the cluster has not kept all of it. */
  isCut?: boolean;
  /** The reason why only the last lines are available. */
  note?: string | null;
  /** Why the last request has failed. */
  error?: ApiError;
}

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Reads the output until the attempt has ended. It polls, because a request that waits takes one of the six connections of all tabs. */
function useOutput(path: string, attempt: number): Output | undefined {
  const [output, setOutput] = useState<Output>();
  useEffect(() => {
    const abort = new AbortController();
    const { signal } = abort;
    let shown = "";
    const read = async (from?: number) => {
      for (; ; await sleep(1_000)) {
        try {
          const [text, headers] = await requestWithHeaders<string>("GET", path, { query: { attempt, from }, signal });
          const header = (name: string) => headers.get(`Campanile-Output-${name}`);
          const [offset, next] = [Number(header("Offset")), Number(header("Next"))];
          return { text, offset, next, isComplete: header("Complete") === "true", note: header("Note") };
        } catch (error) {
          if (signal.aborted) throw error;
          const failure = error as ApiError;
          setOutput({ text: shown, isComplete: !failure.isTemporary, error: failure });
          if (!failure.isTemporary) throw error;
        }
      }
    };
    const follow = async () => {
      let part = await read();
      let whole = part;
      shown = part.text;
      while (!part.isComplete) {
        setOutput({ text: shown, isComplete: false });
        await sleep(document.hidden ? 3_000 : part.text ? 200 : 1_000);
        const from = part.next;
        part = await read(from);
        const gap = part.offset > from ? `\n[${plural(part.offset - from, "byte")} left out]\n` : "";
        shown = (shown + gap + part.text).slice(-FOLLOWED);
        if (part.isComplete) whole = await read();
      }
      // The page can have seen lines that the cluster has dropped since, or that only a lost node has.
      const isCut = new Blob([whole.text]).size < whole.next;
      const isLonger = isCut && shown.length > whole.text.length;
      setOutput({ text: isLonger ? shown : whole.text, isComplete: true, isCut, note: isLonger ? null : whole.note });
    };
    follow().catch(() => {}); // `read` reports it.
    return () => abort.abort();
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
  /** Counts from the first match, so that new lines do not move it. A search starts at the last one. */
  const [steps, setSteps] = useState(0);
  /** The line in the middle of the shown ones, if the user has asked for others than the last. */
  const [middle, setMiddle] = useState<number>();
  const box = useRef<HTMLDivElement>(null);
  const isAtEnd = useRef(true);

  const raw = output?.text ?? "";
  const lines = useMemo(() => linesOf(raw), [raw]);
  const texts = useMemo(() => lines.map(textOf), [lines]);
  const matches = useMemo(() => search(texts, wanted), [texts, wanted]);
  const place = ((steps % matches.length) + matches.length) % matches.length;
  const current = matches[place];
  const first = Math.max(0, Math.min(lines.length - SHOWN, (middle ?? current?.[0] ?? Infinity) - SHOWN / 2));
  const later = lines.length - first - SHOWN;
  const isFollowed = output?.isComplete === false;

  useLayoutEffect(() => {
    box.current?.style.setProperty("--above", `${Math.round(box.current.getBoundingClientRect().top + scrollY)}px`);
    if (isAtEnd.current && !current) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [lines, wrapping.value, screenWidth.value]);
  useLayoutEffect(() => {
    const found = box.current?.querySelector(middle === undefined ? ".current" : `[data-line="${middle + 1}"]`);
    found?.scrollIntoView({ block: "nearest", inline: "nearest" });
  }, [steps, wanted, middle]);
  const step = (by: number) => {
    setSteps(steps + by);
    setMiddle(undefined);
  };

  if (output === undefined || lines.length === 0) {
    const empty = isFollowed ? "No output yet" : "There was no output";
    const note = output ? (output.error?.message ?? output.note ?? empty) : "Loading …";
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
            setSteps(Math.max(0, search(texts, value).length - 1));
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
              : output.isCut
                ? "No match in the part that is kept"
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
      {output.error && (
        <p class="notice failed" role="status">
          This may be out of date: {output.error.message}
        </p>
      )}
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

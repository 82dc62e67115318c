/** The output of an attempt: follows it while it runs, searches and downloads it. It is untrusted, so it is only text. */

import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { ApiError, requestWithHeaders, urlOf } from "../api/client";
import { plural } from "../format";
import { CopyButton, Search } from "./controls";
import { Icon } from "./icons";

/** Terminal codes: colours, cursor moves, titles. */
const CODES = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[ -/]*[0-~])/g;
/** Longer outputs lose their start while the page follows them. The complete text is loaded at the end. */
const FOLLOWED = 1 << 20;
const MAX_MARKS = 2_000;

/** Removes terminal codes, and what a progress bar has overwritten. */
export function plain(text: string): string {
  return text
    .replace(CODES, "")
    .replace(/\r+\n/g, "\n")
    .replace(/^[^\n]*\r(?!$)/gm, "")
    .replace(/[\0-\x08\x0b-\x1f\x7f]/g, "");
}

interface Output {
  text: string;
  isComplete: boolean;
  /** The reason why only the last lines are available. */
  note: string | null;
}

/** Reads the output, and waits for more of it until the attempt has ended. */
function useOutput(path: string, attempt: number): Output | ApiError | undefined {
  const [output, setOutput] = useState<Output | ApiError>();
  useEffect(() => {
    const controller = new AbortController();
    const read = (more?: { from: string | null; wait: string }) =>
      requestWithHeaders<string>("GET", path, { query: { attempt, ...more }, signal: controller.signal });
    const isComplete = (headers: Headers) => headers.get("Campanile-Output-Complete") === "true";
    const follow = async () => {
      let [text, headers] = await read();
      while (!isComplete(headers)) {
        setOutput({ text, isComplete: false, note: null });
        const [part, next] = await read({ from: headers.get("Campanile-Output-Next"), wait: "30s" });
        text = (text + part).slice(-FOLLOWED);
        headers = next;
        if (isComplete(next)) [text, headers] = await read();
        else await new Promise((resolve) => setTimeout(resolve, part ? 200 : 1_000));
      }
      setOutput({ text, isComplete: true, note: headers.get("Campanile-Output-Note") });
    };
    setOutput(undefined);
    follow().catch((error) => controller.signal.aborted || setOutput(error));
    return () => controller.abort();
  }, [path, attempt]);
  return output;
}

export function OutputView({ firing, attempt }: { firing: string; attempt: number }) {
  const path = `/v1/firings/${firing}/output`;
  const output = useOutput(path, attempt);
  const [wanted, setWanted] = useState("");
  const [current, setCurrent] = useState(0);
  const box = useRef<HTMLPreElement>(null);
  const isAtEnd = useRef(true);

  const raw = output instanceof ApiError ? "" : (output?.text ?? "");
  const text = useMemo(() => plain(raw), [raw]);
  // The odd parts are the matches.
  const parts = useMemo(() => {
    const pattern = wanted.replace(/[.*+?^${}()|[\]\\]/g, "\\$&");
    return wanted ? text.split(new RegExp(`(${pattern})`, "gi")).slice(0, 2 * MAX_MARKS + 1) : [text];
  }, [text, wanted]);
  const matches = (parts.length - 1) / 2;
  const isFollowed = output !== undefined && !(output instanceof ApiError) && !output.isComplete;

  useEffect(() => {
    if (isFollowed && isAtEnd.current) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [text]);
  useEffect(() => box.current?.querySelector(".current")?.scrollIntoView({ block: "nearest" }), [current, wanted]);

  if (output === undefined) return <div class="loading">Loading …</div>;
  if (output instanceof ApiError) return <p class="output-note muted">{output.message}</p>;
  return (
    <>
      <form
        class="toolbar output-bar"
        onSubmit={(event) => {
          event.preventDefault();
          setCurrent((current + 1) % Math.max(1, matches));
        }}
      >
        <Search
          value={wanted}
          placeholder="Search the output"
          onInput={(value) => {
            setWanted(value);
            setCurrent(0);
          }}
        />
        <span class="muted" role="status">
          {wanted ? (matches ? `${current + 1} of ${matches}` : "No match") : isFollowed ? "Running, new lines appear here" : plural(text.split("\n").length - (text.endsWith("\n") ? 1 : 0), "line")}
        </span>
        <div class="end">
          <CopyButton text={text} label="Copy the output" />
          <a class="button quiet icon-only" href={urlOf(`${path}?attempt=${attempt}`)} download={`${firing}-${attempt}.txt`} aria-label="Download the output" title="Download the output">
            <Icon name="download" />
          </a>
        </div>
      </form>
      {output.note && <p class="output-note muted">{output.note}</p>}
      {text ? (
        <pre ref={box} class="output" tabIndex={0} role="log" aria-live="off" aria-label="Output" onScroll={({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) => (isAtEnd.current = scrollHeight - scrollTop - clientHeight < 8)}>
          {wanted ? parts.map((part, place) => (place % 2 ? <mark class={(place - 1) / 2 === current ? "current" : ""}>{part}</mark> : part)) : text}
        </pre>
      ) : (
        <p class="output-note muted">{isFollowed ? "No output yet" : "There was no output"}</p>
      )}
    </>
  );
}

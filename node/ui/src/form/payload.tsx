/** The field for a payload, as JSON or as plain text. Numbers keep their digits. */

import { useState } from "preact/hooks";
import { isRounded, parse } from "../api/json";
import { Choices } from "../ui/controls";
import { type FieldProps, Group } from "./fields";
import { Flaw, useForm, useUnfold } from "./form";

type Format = "json" | "text";

const FORMATS: { value: Format; label: string }[] = [
  { value: "json", label: "JSON" },
  { value: "text", label: "Text" },
];

/** Returns the payload that a text means, or a `Flaw`. */
function read(text: string, format: Format): unknown {
  if (format === "text") return text || undefined;
  if (!text.trim()) return undefined;
  try {
    // The message of this call has the right position.
    JSON.parse(text);
  } catch (error) {
    return new Flaw("invalid", `${(error as Error).message}. Correct it, or select Text.`);
  }
  const { payload } = parse(`{"payload":${text}}`);
  return isRounded(payload) ? new Flaw("invalid", "This browser would round a number. Use a newer browser.") : payload;
}

export function Payload({ onFormat, ...group }: FieldProps & { onFormat?: (format: Format) => void }) {
  const { get, set } = useForm();
  const [{ text, format, flaw }, setInput] = useState<{ text: string; format: Format; flaw?: Flaw }>(() => {
    const payload = get(group.at);
    if (typeof payload === "string") return { text: payload, format: "text" };
    return { text: JSON.stringify(payload, null, 2) ?? "", format: "json" };
  });
  useUnfold(text !== "");
  const change = (text: string, format: Format) => {
    const payload = read(text, format);
    const flaw = payload instanceof Flaw ? payload : undefined;
    setInput({ text, format, flaw });
    if (!flaw) set(group.at, payload);
  };
  const changeFormat = (to: Format) => {
    change(text, to);
    onFormat?.(to);
  };
  return (
    <Group {...group} flaw={flaw}>
      <textarea
        class="mono"
        aria-label={group.label}
        rows={Math.min(12, Math.max(3, text.split("\n").length))}
        value={text}
        spellcheck={false}
        onInput={(event) => change(event.currentTarget.value, format)}
      />
      <Choices label="Format" value={format} choices={FORMATS} onChange={changeFormat} />
    </Group>
  );
}

/** Answers why the schedule ran or did not run at a given time. */

import { useState } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { clock, dateTime, day, fromInput, toInput, zoneLabel } from "../../format";
import { firingHref } from "../../router";
import { now } from "../../state";
import { Button, Field } from "../../ui/controls";
import { Card } from "../../ui/layout";

const TIME = /(\d{4}-\d\d-\d\dT[\d:.]+Z)/;

/** Writes the times in a text of the API as the page writes them. */
export function WithTimes({ text }: { text: string }) {
  return <>{text.split(TIME).map((part, place) => (place % 2 ? <time key={place} dateTime={part} title={part}>{`${dateTime(part)} ${zoneLabel(part)}`}</time> : part))}</>;
}

export function Explain({ name }: { name: string }) {
  const [at, setAt] = useState(() => toInput(now.peek()));
  const [answer, setAnswer] = useState<Api["Explanation"]>();
  const ask = async (time: number | null) => {
    if (time === null) throw new Error("Select a day and a time");
    setAt(toInput(time));
    setAnswer(await get<Api["Explanation"]>(`/v1/explain/${name}`, { at: new Date(time).toISOString() }));
  };
  const { before, after } = answer?.nearest ?? {};
  return (
    <Card title="Why did it run, or not?">
      <form class="body explain" onSubmit={(event) => event.preventDefault()}>
        <Field label={`Time (${zoneLabel()})`}>{(ids) => <input {...ids} type="datetime-local" value={at} onInput={(event) => setAt(event.currentTarget.value)} />}</Field>
        <Button type="submit" action={() => ask(fromInput(at))}>
          Explain
        </Button>
        {answer && (
          <div class="answer" role="status">
            <p>
              <WithTimes text={answer.text} />
            </p>
            <div class="actions">
              {answer.firings.map(({ id, run }) => (
                <a key={id} class="button" href={firingHref(id)}>
                  {run > 0 ? `Show re-run ${run}` : "Show the firing"}
                </a>
              ))}
              {[before, after].map(
                (time, place) =>
                  time && (
                    <Button key={time} icon={place === 0 ? "back" : "next"} title={`${dateTime(time)} ${zoneLabel(time)}`} action={() => ask(Date.parse(time))}>
                      {place === 0 ? "Previous scheduled time" : "Next scheduled time"}: {day(time) === day(answer.at) ? "" : `${day(time)} `}
                      {clock(time, Date.parse(time) % 60_000 > 0)}
                    </Button>
                  ),
              )}
            </div>
          </div>
        )}
      </form>
    </Card>
  );
}

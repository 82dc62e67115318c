/** Answers why the schedule ran or did not run at a given time. */

import { useState } from "preact/hooks";
import { type Api, get } from "../../api/client";
import { Time } from "../../form/fields";
import { Form, useFormState } from "../../form/form";
import { clock, dateTime, day, zoneLabel } from "../../format";
import { firingHref } from "../../router";
import { now } from "../../state";
import { Button } from "../../ui/controls";
import { Card } from "../../ui/layout";

const TIME = /(\d{4}-\d\d-\d\dT[\d:.]+Z)/;

/** Writes the times in a text of the API as the page writes them. */
export function WithTimes({ text }: { text: string }) {
  return <>{text.split(TIME).map((part, place) => (place % 2 ? <time key={place} dateTime={part} title={part}>{`${dateTime(part)} ${zoneLabel(part)}`}</time> : part))}</>;
}

export function Explain({ name }: { name: string }) {
  const form = useFormState({ at: new Date(Math.floor(now.peek() / 60_000) * 60_000).toISOString() });
  const [answer, setAnswer] = useState<Api["Explanation"]>();
  const ask = async (at: string) => {
    form.set("/at", at);
    setAnswer(await get<Api["Explanation"]>(`/v1/explain/${name}`, { at }));
  };
  const { before, after } = answer?.nearest ?? {};
  return (
    <Card title="Why did it run, or not?">
      <div class="body explain">
        <Form state={form} class="question" footer={<Button type="submit" action={() => form.submit(() => ask(form.value.at))}>Explain</Button>}>
          <Time at="/at" label="Time" required />
        </Form>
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
                    <Button key={time} icon={place === 0 ? "back" : "next"} title={`${dateTime(time)} ${zoneLabel(time)}`} action={() => ask(time)}>
                      {place === 0 ? "Previous scheduled time" : "Next scheduled time"}: {day(time) === day(answer.at) ? "" : `${day(time)} `}
                      {clock(time, Date.parse(time) % 60_000 > 0)}
                    </Button>
                  ),
              )}
            </div>
          </div>
        )}
      </div>
    </Card>
  );
}

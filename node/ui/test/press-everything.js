/** Runs in the browser: uses every enabled control of a page. A test that did this from outside would take minutes. */

/** Counts the requests under way, so that `pressEverything` can wait for them. Hides the page, because drawing takes most of the time. */
export function prepare() {
  document.body.style.display = "none";
  globalThis.usedOptions = new Set();
  const original = fetch;
  globalThis.openRequests = 0;
  globalThis.fetch = async (...args) => {
    globalThis.openRequests++;
    try {
      const response = await original(...args);
      const text = await response.text();
      response.text = async () => text;
      response.json = async () => JSON.parse(text);
      return response;
    } finally {
      globalThis.openRequests--;
    }
  };
}

/** Opens a page, and returns the names of the controls that it has used. A dialog is submitted once with each of its options. */
export async function pressEverything({ address, samples }) {
  const all = (selector, root = document) => [...root.querySelectorAll(selector)];
  const nameOf = (control) => (control.ariaLabel ?? control.textContent).trim();
  const isBusy = () =>
    globalThis.openRequests > 0 ||
    document.querySelector("[aria-busy=true]") ||
    /(Loading|Counting) …/.test(document.body.textContent);
  const idle = async () => {
    const end = Date.now() + 20_000;
    // An effect starts its request after the next frame.
    for (let calm = 0; calm < 2; calm = isBusy() ? 0 : calm + 1) {
      await new Promise(requestAnimationFrame);
      if (Date.now() > end) throw new Error(`${address} is still loading`);
    }
  };
  const click = (control) => {
    control.click();
    return idle();
  };
  const open = () => {
    if (location.hash === address) return;
    location.hash = address;
    return idle();
  };

  const submit = async (dialog) => {
    for (const input of all("input:not([type=radio], [type=checkbox]), textarea", dialog)) {
      const label = (input.ariaLabel ?? input.labels[0]?.textContent ?? "").trim();
      const sample =
        label === "Name"
          ? `${input.value}n${performance.now().toFixed()}`
          : (/^Type (.*) to confirm$/.exec(label)?.[1] ?? (!input.value && samples[label]));
      if (!sample) continue;
      input.value = sample;
      input.dispatchEvent(new Event("input"));
      await null;
    }
    const test = all("button:enabled", dialog).find((button) => /test alert/.test(button.textContent));
    if (test) await click(test);
    if (isBusy()) await idle();
    const button = dialog.querySelector("[type=submit]:enabled");
    if (button) await click(button);
  };

  /** `reach` returns the control, also after the page has been drawn again. */
  const use = async (reach) => {
    for (let hasOptions = true, isFirst = true; hasOptions; isFirst = false) {
      await open();
      const control = await reach();
      if (!control) return;
      await click(control);
      const dialog = document.querySelector("dialog[open]");
      if (!dialog) return;
      // Several controls open the same form, which has the same options.
      const keyOf = (radio) =>
        `${dialog.querySelector("h2").textContent.match(/freeze|silence/)} ${radio.labels[0].textContent}`;
      const unused = all("[type=radio]:not(:checked)", dialog).filter(
        (radio) => !globalThis.usedOptions.has(keyOf(radio)),
      );
      hasOptions = unused.length > (isFirst ? 0 : 1);
      if (!isFirst && unused[0]) {
        globalThis.usedOptions.add(keyOf(unused[0]));
        await click(unused[0]);
      }
      await submit(dialog);
      for (const left of all("dialog[open]")) left.close();
      while (document.querySelector("dialog")) await idle();
    }
  };

  // Actions create further schedules and times, which have the same controls.
  const kindOf = (name) => name.replace(/(time:|Details of|\w+\/).*|\d+/g, "");
  const used = new Set(["Sign out"]);
  const controls = () => all("main button.button:enabled:not([role=menuitem])");
  const control = (name) => controls().find((one) => nameOf(one) === name);
  const items = async (name) => {
    if (control(name)?.ariaExpanded === "false") await click(control(name));
    return all("[role=menuitem]:enabled");
  };
  for (;;) {
    await open();
    // These reveal the buttons of rows and of selections.
    for (const row of all(".schedule-row")) row.dispatchEvent(new Event("mouseenter"));
    for (const box of all("main [aria-label^='Select all']:not(:checked)")) await click(box);
    const next = controls().find((one) => !used.has(kindOf(nameOf(one))));
    if (!next) return [...used];
    const name = nameOf(next);
    used.add(kindOf(name));
    if (used.size > 100) throw new Error(`${address} has no end of controls: ${[...used]}`);
    if (!next.ariaHasPopup) await use(() => control(name));
    else {
      // The later actions need the old name.
      const labels = (await items(name)).map(nameOf).filter((label) => !label.startsWith("Copy"));
      for (const label of labels.toSorted((one, other) => (one === "Rename") - (other === "Rename"))) {
        used.add(`${name}: ${label}`);
        await use(async () => (await items(name)).find((item) => nameOf(item) === label));
      }
      if (control(name)?.ariaExpanded === "true") await click(control(name));
    }
  }
}

/** Makes every test type key by key. Setting a whole value at once would hide what a form does with half of it. */

/** Replaces `fill` for all locators, so that a new test cannot forget it. */
export function typeKeyByKey(page) {
  Object.getPrototypeOf(page.locator("body")).fill = async function (text) {
    const isTime = (await this.getAttribute("type")) === "datetime-local";
    if (isTime) return typeTime(this, timeKeys(text));
    await this.selectText();
    await this.focus();
    await (text ? this.page().keyboard.type(text) : this.page().keyboard.press("Delete"));
  };
}

/** Returns the keys for a time such as `2040-01-09T13:05`. Chromium without language packs has the American order. */
export function timeKeys(text) {
  const [year, month, day, hour, minute] = text.split(/\D/);
  return text && `${month}${day}${year}${String(hour % 12 || 12).padStart(2, "0")}${minute}${hour < 12 ? "A" : "P"}`;
}

/** Empties a date field, and types keys into it, which need not be a whole time. */
export async function typeTime(field, keys) {
  const { keyboard } = field.page();
  const isEmpty = await field.evaluate((input) => {
    input.blur();
    input.focus();
    return !input.value && !input.validity.badInput;
  });
  if (!isEmpty) {
    for (let part = 0; part < 6; part++) for (const key of ["Backspace", "ArrowRight"]) await keyboard.press(key);
    for (let part = 0; part < 5; part++) await keyboard.press("ArrowLeft");
  }
  await keyboard.type(keys);
}

/** The names of schedules, and their paths in the API. */

export const nameOf = ({ namespace, name }: { namespace: string; name: string }): string => `${namespace}/${name}`;

/** Returns `namespace/name` for a name that can be without its namespace. */
export const qualified = (name: string, namespace = "default"): string =>
  name.includes("/") ? name : `${namespace}/${name}`;

/** A second slash stays in the name, so that the API rejects it as a name. */
export const pathOf = (name: string): string => `/v1/schedules/${encodeURIComponent(name).replace("%2F", "/")}`;

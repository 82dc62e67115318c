/**
 * The connections to one endpoint.
 *
 * A name can have an address for each node. All connections of a route go to the same one, so that a health check tests
 * the node for which the requests wait. To leave that node, the client replaces the route.
 */

import dns, { type LookupAddress } from "node:dns";
import http from "node:http";
import https from "node:https";
import type { LookupFunction } from "node:net";

import { HealthCheck } from "./health-check.js";

export class Route {
  readonly agent: http.Agent;
  readonly health = new HealthCheck();

  /** `addresses` are those of the last lookup, in the order in which they are tried. */
  constructor(
    readonly url: string,
    private readonly tls: https.AgentOptions,
    private addresses: readonly LookupAddress[] = [],
  ) {
    const isEncrypted = url.startsWith("https:");
    const lookup = this.#keepingOrder(isEncrypted ? tls.lookup : undefined);
    this.agent = isEncrypted
      ? new https.Agent({ keepAlive: true, ...tls, lookup })
      : new http.Agent({ keepAlive: true, lookup });
  }

  /** Returns the addresses of the name. There are none before the first lookup. */
  knownAddresses(): string[] {
    return this.addresses.map(({ address }) => address);
  }

  /** Returns a new route for each other address of the name, the next one first. */
  alternatives(): Route[] {
    return this.addresses.slice(1).map((_, before) => new Route(this.url, this.tls, this.#rotated(before + 1)));
  }

  /** Keeps to the address that has responded. It is not the first one if that refused the connection. */
  recordResponse(from: string | undefined): void {
    const position = this.addresses.findIndex(({ address }) => address === from);
    if (position <= 0) return;
    this.addresses = this.#rotated(position);
    this.#closeIdle();
  }

  /** Closes the idle connections, and the others as soon as their requests have ended. */
  retire(): void {
    this.agent.maxFreeSockets = 0;
    this.#closeIdle();
  }

  #closeIdle(): void {
    for (const socket of Object.values(this.agent.freeSockets).flat()) socket?.destroy();
  }

  #rotated(first: number): LookupAddress[] {
    return [...this.addresses.slice(first), ...this.addresses.slice(0, first)];
  }

  /** Returns a lookup in which known addresses keep their order, because DNS servers shuffle them. */
  #keepingOrder(custom: LookupFunction | undefined): LookupFunction {
    return (host, options, callback) => {
      const lookup = custom ?? (dns.lookup as LookupFunction);
      lookup(host, { ...options, all: true }, (error, result, family = 0) => {
        if (error) return callback(error, []);
        const found = typeof result === "string" ? [{ address: result, family }] : result;
        const known = this.addresses.filter((old) => found.some(({ address }) => address === old.address));
        const addresses = [...new Map([...known, ...found].map((entry) => [entry.address, entry])).values()];
        this.addresses = addresses;
        const [first] = addresses;
        if (first === undefined) callback(new Error(`${host} has no address`), []);
        else if (options.all) callback(null, addresses);
        else callback(null, first.address, first.family);
      });
    };
  }
}

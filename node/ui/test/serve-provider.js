/** Runs a provider for `make newcomer`, and prints its issuer. Its user `ada` is in the group `shop`. */

import { LibraryProvider } from "./provider.js";

const provider = await LibraryProvider.start();
await provider.register({ id: "campanile", secret: process.argv[2], redirects: ["http://127.0.0.1/"], seconds: 300 });
await provider.addUser("ada", ["shop"]);
console.log(provider.issuer);

import preact from "@preact/preset-vite";
import { defineConfig } from "vite";

// A node embeds the three files of `dist`. Their names do not change, and the node sends an entity tag with each.
export default defineConfig({
  plugins: [preact()],
  base: "./",
  build: {
    target: "es2023",
    // The folder stays, because Cargo watches it.
    emptyOutDir: false,
    cssCodeSplit: false,
    assetsInlineLimit: 0,
    // There is only one module, so the script needs no code to preload others.
    modulePreload: false,
    rollupOptions: {
      output: {
        codeSplitting: false,
        entryFileNames: "app.js",
        assetFileNames: "app[extname]",
      },
    },
  },
  // `npm run dev` uses the API of a running node.
  server: { proxy: { "/v1": process.env.CAMPANILE_ENDPOINT ?? "http://127.0.0.1:7700" } },
});

const { createInterface } = require("node:readline");
const { startBroker } = require("barnabas-testing");

createInterface({ input: process.stdin }).on("line", async () => {
  const began = performance.now();
  const kafka = await startBroker();
  const ms = performance.now() - began;
  await kafka.close();
  console.log(String(ms));
});

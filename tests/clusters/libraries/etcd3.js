// The program that __init__.py describes, with Node's etcd3.
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { Etcd3 } = require("etcd3");

const client = new Etcd3({ hosts: process.argv[2] });
const report = (source) => (error) => console.log(`error ${source} ${error.message}`);

async function get(key) {
  console.log(`got ${await client.get(key).string()}`);
}

async function hold(key, ttl) {
  const lease = client.lease(Number(ttl));
  lease.on("lost", report("lease")).on("keepaliveFailed", report("renewal"));
  await lease.put(key).value("held");
  const watcher = client.watch().key("watched").startRevision("1").watcher();
  watcher.on("put", (pair) => console.log(`event ${pair.value}`));
  watcher.on("error", report("watch")).on("disconnected", report("watch"));
  for (;;) {
    await client.get(key).serializable(true).string().catch(report("serializable"));
    await sleep(50);
  }
}

readline.createInterface({ input: process.stdin }).on("line", (line) => {
  const [command, ...words] = line.split(" ");
  ({ get, hold })[command](...words).catch(report(command));
}).on("close", () => process.exit());

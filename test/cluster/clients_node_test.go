//go:build interop

package cluster_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// quietWatchesJS exits if a watch is canceled.
const quietWatchesJS = `
const { Etcd3 } = require("etcd3");
const client = new Etcd3({ hosts: process.argv[1] });

async function watch(name, builder) {
  const watcher = await builder.create();
  watcher.on("connected", () => console.log("resumed " + name));
  watcher.on("put", (kv) => console.log(kv.key + "=" + kv.value));
  watcher.on("error", (err) => {
    console.log(name, err);
    process.exit(1);
  });
}

(async () => {
  await client.put("/key").value("old");
  await client.put("/prefix/old").value("old");
  await watch("/key", client.watch().key("/key"));
  await watch("/prefix/new", client.watch().prefix("/prefix/"));
  await watch("/missing", client.watch().key("/missing"));
  await client.put("/fresh").value("old");
  await watch("/fresh", client.watch().key("/fresh"));
  console.log("watching");
})();
`

func TestNodeClient_quietWatchesSurviveCompactionsAndRestarts(t *testing.T) {
	t.Parallel()
	modules, err := filepath.Abs("../../bin/node/node_modules")
	testkit.Must(t, err)
	if _, err := os.Stat(modules); err != nil {
		t.Fatalf("%v; install it with test/interop/node-client.sh", err)
	}

	const retention = "--auto-compaction-retention=1s"
	c := testproc.NewCluster(t, 3)
	c.Launch(retention)
	c.AwaitReady()

	// With one endpoint, each watch resumes on a member that has restarted.
	member := c.Members[0]
	node := testproc.Launch(t, "node", c.Dir, "env", "NODE_PATH="+modules, "node", "-e", quietWatchesJS, member.ClientURL())
	node.AwaitOutput(testproc.RunTimeout, "watching\n")

	churnUntilCompacted(t, c.Client(), 100*time.Millisecond)
	churnUntilCompacted(t, c.Client(), 100*time.Millisecond)
	for _, m := range c.Members {
		m.Proc.Stop()
		m.Launch(retention)
		m.AwaitReady()
	}

	cl := c.Client()
	for _, key := range []string{"/key", "/prefix/new", "/missing", "/fresh"} {
		node.AwaitOutput(testproc.RunTimeout, "resumed "+key+"\n")
		putThrough(t, cl, key, "new")
		node.AwaitOutput(testproc.RunTimeout, key+"=new\n")
	}
}

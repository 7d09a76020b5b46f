package embed_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/embed"
)

// The member opens no TCP port. Only this user can enter the directory with its sockets.
func Example_unixSocket() {
	dir, err := os.MkdirTemp("", "sockets-") // a socket's path is limited to about 100 bytes
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)

	ctx := context.Background()
	cluster, err := embed.Start(ctx, embed.Config{
		Configure: func(_ int, member *daemon.Config) {
			base := "unix://" + filepath.Join(dir, member.Name)
			member.ListenClientURLs = daemon.MustParseURLs(base + "-client.sock")
			member.ListenPeerURLs = daemon.MustParseURLs(base + "-peer.sock")
		},
	})
	if err != nil {
		panic(err)
	}
	defer cluster.Close()

	resp, err := cluster.Client().Put(ctx, "greeting", "hello")
	if err != nil {
		panic(err)
	}
	fmt.Println("revision", resp.Header.Revision, "through", filepath.Base(cluster.Endpoints()[0]))
	// Output: revision 2 through m1-client.sock
}

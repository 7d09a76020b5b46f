package edit

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func TestNewline_addedByEditor(t *testing.T) {
	for _, c := range [][3]string{ // before, saved, written
		{"a", "a\n", "a"}, {"a", "b\n\n", "b\n"}, {"a\n", "b\n", "b\n"}, {"a\n", "b", "b"}, {"a\r\nb", "a\r\nb\r\n", "a\r\nb"},
		{"a\r", "a\r\n", "a\r"}, {"", "\n", ""}, {"", "a\n", "a"}, {"", "a\nb\n", "a\nb\n"},
	} {
		if got := withoutAddedNewline(c[0], c[1]); got != c[2] {
			t.Errorf("%q saved as %q became %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestCheckJSON_onlyBrokenObjectsAndArrays(t *testing.T) {
	for _, c := range [][3]string{ // before, after, the position of the error
		{"{}", "{\n\"é\": x}", "line 2, column 6"}, {" [1]\n", "", "line 1, column 1"},
		{"{}", "[]\n", ""}, {"30", "30s", ""}, {"[section]", "[other]", ""}, {"", "{", ""},
	} {
		position := ""
		if err := checkJSON(c[0], c[1]); err != nil {
			_, position, _ = strings.Cut(err.Error(), " at ")
		}
		if position != c[2] {
			t.Errorf("%q saved as %q: got %q, want %q", c[0], c[1], position, c[2])
		}
	}
}

func TestKey_lostResponse(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		dropTxnResponse := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if err := invoke(ctx, method, req, reply, cc, opts...); err != nil || method != pb.KV_Txn_FullMethodName {
				return err
			}
			return rpctypes.ErrGRPCTimeout
		}
		opts := &client.Options{
			Endpoints: testcluster.Start(t, 1, testcluster.Options{}).Endpoints(), Dialer: testcluster.Dialer(t), CommandTimeout: time.Minute,
			DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(dropTxnResponse)},
		}

		dir := t.TempDir()
		t.Setenv("TMPDIR", dir)
		t.Setenv("VISUAL", "echo mine >")

		_, err := Key(t.Context(), opts, "k", Editor{})
		files, _ := filepath.Glob(dir + "/*/value")
		if err == nil || len(files) != 1 || !strings.Contains(err.Error(), "may or may not") || !strings.Contains(err.Error(), files[0]) {
			t.Fatalf("got %v, and the files %q", err, files)
		}
		if text, _ := os.ReadFile(files[0]); string(text) != "mine\n" {
			t.Errorf("the file contains %q", text)
		}
	})
}

// After a restore, the key can have another value at the revision that the editor opened.
func TestKey_sameRevisionOtherValue(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		opts := &client.Options{Endpoints: testcluster.Start(t, 1, testcluster.Options{}).Endpoints(), Dialer: testcluster.Dialer(t), CommandTimeout: time.Minute}
		revision, err := write(t.Context(), opts, "k", nil, "theirs")
		if err != nil {
			t.Fatal(err)
		}
		opened := &mvccpb.KeyValue{ModRevision: revision, Value: []byte("before the restore")}
		if _, err := write(t.Context(), opts, "k", opened, "mine"); !errors.Is(err, errChanged) {
			t.Errorf("got %v", err)
		}
	})
}

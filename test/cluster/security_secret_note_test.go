package cluster_test

import (
	"context"
	"os"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func TestStatus_notesAStaleSecret(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const note = "secret file is out of date"
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		cl := dialer(t, c)(c.Members[0].ClientURL)
		awaitHealthyWithNote(t, cl, note, false)

		var rotated *conclavepb.RotateSecretResponse
		retryChange(t, "rotate", func(ctx context.Context) (err error) {
			rotated, err = conclavepb.NewPKIClient(cl.ActiveConnection()).RotateSecret(ctx, &conclavepb.RotateSecretRequest{})
			return err
		})
		awaitHealthyWithNote(t, cl, note, true)

		if err := os.WriteFile(c.SecretFile, rotated.GetSecret(), 0o600); err != nil {
			t.Fatal(err)
		}
		awaitHealthyWithNote(t, cl, note, false)
	})
}

package cert

import (
	"strings"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func TestTrustText_expiredSecret(t *testing.T) {
	for age, want := range map[time.Duration]string{
		time.Hour:                          "cluster secret file: accepted for joining, created ",
		certificate.CALifetime + time.Hour: "cluster secret file: expired, created ",
	} {
		trust := &pb.TrustResponse{Secret: time.Now().Add(-age).Unix()}
		if got := trustText(trust, "", ""); !strings.Contains(got, want) {
			t.Errorf("after %v: %q, want %q", age, got, want)
		}
	}
}

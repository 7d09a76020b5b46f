package cert

import (
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestCertificateRows_oneFormOfMemberID(t *testing.T) {
	row := certificateRows([]*pb.CertificateRecord{{Subject: "member 0abc000000000001", Member: 0xabc000000000001, By: "itself"}})[1]
	if name, host := row[2], row[8]; name != "member 0abc000000000001" || host != name {
		t.Errorf("the name is %q, and the host %q", name, host)
	}
}

package cert

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestCertificateRows_oneFormOfMemberID(t *testing.T) {
	row := certificateRows([]*pb.CertificateRecord{{Subject: "member 0abc000000000001", Member: 0xabc000000000001, By: "itself"}})[1]
	if name, host := row[2], row[8]; name != "member 0abc000000000001" || host != name {
		t.Errorf("the name is %q, and the host %q", name, host)
	}
}

func TestCertificateTable_membersRenew(t *testing.T) {
	own := func(member uint64, issued int64, serial string) *pb.CertificateRecord {
		return &pb.CertificateRecord{
			Subject: fmt.Sprintf("member %016x", member), Member: member, By: "itself", Issued: issued, NotAfter: issued + 100, Serial: serial,
		}
	}
	list := []*pb.CertificateRecord{own(1, 120, "replaced"), own(1, 190, "current"), own(2, 120, "late"), own(3, 190, "removed")}

	var out strings.Builder
	testkit.Must(t, certificateTable(list, printing.Names{1: "m1", 2: "m2"}, time.Unix(200, 0)).Print(&out))
	for word, serial := range map[string]string{"auto-renews": "current", "overdue": "late"} {
		if strings.Count(out.String(), word) != 1 || !regexp.MustCompile(word+".* "+serial).MatchString(out.String()) {
			t.Errorf("want %q only for the certificate %q:\n%s", word, serial, &out)
		}
	}
}

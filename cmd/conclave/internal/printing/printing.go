package printing

import (
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/dustin/go-humanize"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
)

// Printer writes the results of commands in one output format, byte for byte as etcdctl 3.7
// does. If the format cannot show a result, it returns an error with exit.BadFeature.
type Printer interface {
	Get(*clientv3.GetResponse) error
	Put(*clientv3.PutResponse) error
	Del(*clientv3.DeleteResponse) error
	Txn(*clientv3.TxnResponse) error
	Watch(*clientv3.WatchResponse) error
	LeaseGrant(*clientv3.LeaseGrantResponse) error
	LeaseRevoke(clientv3.LeaseID, *clientv3.LeaseRevokeResponse) error
	LeaseKeepAlive(*clientv3.LeaseKeepAliveResponse) error
	LeaseTimeToLive(r *clientv3.LeaseTimeToLiveResponse, keys bool) error
	Leases(*clientv3.LeaseLeasesResponse) error
	MemberList(*clientv3.MemberListResponse) error
	MemberAdd(*clientv3.MemberAddResponse) error
	MemberRemove(id uint64, r *clientv3.MemberRemoveResponse) error
	MemberUpdate(id uint64, r *clientv3.MemberUpdateResponse) error
	MemberPromote(id uint64, r *clientv3.MemberPromoteResponse) error
	MoveLeader(from, to uint64, r *clientv3.MoveLeaderResponse) error
	Alarm(*clientv3.AlarmResponse) error
	Downgrade(action string, r *clientv3.DowngradeResponse) error
	EndpointHealth([]EndpointHealth) error
	EndpointStatus([]EndpointStatus) error
	EndpointHashKV([]EndpointHashKV) error
	RaftReports([]RaftAnswer) error
	WatchReports([]WatchAnswer) error
	Report(Report) error
	SnapshotStatus(SnapshotStatus) error
	SnapshotHashKV(SnapshotHashKV) error
	Backups([]Backup) error
	Auth(m authMessage, text string) error // text is the default format's
}

// New returns the printer for --write-out. hex is --hex.
func New(format string, hex bool, out, errOut io.Writer) (Printer, error) {
	switch format {
	case "simple":
		return &simplePrinter{Out: out, errOut: errOut, hex: hex}, nil
	case "fields":
		return &fieldsPrinter{unsupported: unsupported{"fields"}, out: out, hex: hex}, nil
	case "json":
		return &jsonPrinter{out: out, hex: hex}, nil
	case "protobuf":
		return &protobufPrinter{unsupported{"protobuf"}, out}, nil
	case "table":
		return &tablePrinter{unsupported{"table"}, out}, nil
	}
	return nil, exit.Failf(exit.BadFeature, "unsupported output format: --write-out %q: write fields, json, protobuf, simple or table", format)
}

// unsupported returns an error for every result. A printer embeds it, and overrides the methods that its format supports.
type unsupported struct{ format string }

func (u unsupported) err() error {
	return exit.Failf(exit.BadFeature, "%s not supported as output format", u.format)
}

func (u unsupported) Get(*clientv3.GetResponse) error             { return u.err() }
func (u unsupported) Put(*clientv3.PutResponse) error             { return u.err() }
func (u unsupported) Del(*clientv3.DeleteResponse) error          { return u.err() }
func (u unsupported) Txn(*clientv3.TxnResponse) error             { return u.err() }
func (u unsupported) Watch(*clientv3.WatchResponse) error         { return u.err() }
func (u unsupported) Leases(*clientv3.LeaseLeasesResponse) error  { return u.err() }
func (u unsupported) MemberAdd(*clientv3.MemberAddResponse) error { return u.err() }
func (u unsupported) Alarm(*clientv3.AlarmResponse) error         { return u.err() }
func (u unsupported) EndpointHealth([]EndpointHealth) error       { return u.err() }
func (u unsupported) EndpointStatus([]EndpointStatus) error       { return u.err() }
func (u unsupported) EndpointHashKV([]EndpointHashKV) error       { return u.err() }
func (u unsupported) RaftReports([]RaftAnswer) error              { return u.err() }
func (u unsupported) WatchReports([]WatchAnswer) error            { return u.err() }

func (u unsupported) LeaseGrant(*clientv3.LeaseGrantResponse) error { return u.err() }
func (u unsupported) LeaseRevoke(clientv3.LeaseID, *clientv3.LeaseRevokeResponse) error {
	return u.err()
}

func (u unsupported) LeaseKeepAlive(*clientv3.LeaseKeepAliveResponse) error { return u.err() }
func (u unsupported) LeaseTimeToLive(*clientv3.LeaseTimeToLiveResponse, bool) error {
	return u.err()
}

func (u unsupported) MemberRemove(uint64, *clientv3.MemberRemoveResponse) error { return u.err() }
func (u unsupported) MemberUpdate(uint64, *clientv3.MemberUpdateResponse) error { return u.err() }
func (u unsupported) MemberPromote(uint64, *clientv3.MemberPromoteResponse) error {
	return u.err()
}
func (u unsupported) MoveLeader(_, _ uint64, _ *clientv3.MoveLeaderResponse) error {
	return u.err()
}

func memberRows(r *clientv3.MemberListResponse) [][]string {
	rows := make([][]string, 0, len(r.Members))
	for _, m := range r.Members {
		status := "started"
		if m.Name == "" {
			status = "unstarted"
		}
		rows = append(rows, []string{
			fmt.Sprintf("%x", m.ID), status, m.Name,
			strings.Join(m.PeerURLs, ","), strings.Join(m.ClientURLs, ","),
			fmt.Sprint(m.IsLearner),
		})
	}
	return rows
}

var (
	memberHeader = []string{"ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"}
	healthHeader = []string{"endpoint", "health", "took", "error"}
	hashKVHeader = []string{"endpoint", "hash", "hash revision"}
	statusHeader = []string{
		"endpoint", "ID", "version", "storage version", "db size", "in use", "percentage not in use", "quota",
		"is leader", "is learner", "raft term", "raft index", "raft applied index", "errors",
		"downgrade target version", "downgrade enabled",
	}
)

func healthRows(list []EndpointHealth) [][]string {
	rows := make([][]string, 0, len(list))
	for _, h := range list {
		rows = append(rows, []string{h.Endpoint, fmt.Sprint(h.Health), h.Took, h.Error})
	}
	return rows
}

func statusRows(list []EndpointStatus) [][]string {
	rows := make([][]string, 0, len(list))
	for _, st := range list {
		r := (*pb.StatusResponse)(st.Status)
		rows = append(rows, []string{
			st.Endpoint,
			fmt.Sprintf("%x", r.GetHeader().GetMemberId()),
			r.GetVersion(), r.GetStorageVersion(),
			BytesText(r.GetDbSize()), BytesText(r.GetDbSizeInUse()),
			fmt.Sprintf("%d%%", unusedPercent(r)),
			BytesText(r.GetDbSizeQuota()),
			fmt.Sprint(r.GetLeader() == r.GetHeader().GetMemberId()),
			fmt.Sprint(r.GetIsLearner()),
			fmt.Sprint(r.GetRaftTerm()), fmt.Sprint(r.GetRaftIndex()), fmt.Sprint(r.GetRaftAppliedIndex()),
			strings.Join(r.GetErrors(), ", "),
			r.GetDowngradeInfo().GetTargetVersion(),
			fmt.Sprint(r.GetDowngradeInfo().GetEnabled()),
		})
	}
	return rows
}

func hashKVRows(list []EndpointHashKV) [][]string {
	rows := make([][]string, 0, len(list))
	for _, h := range list {
		rows = append(rows, []string{h.Endpoint, fmt.Sprint(h.HashKV.Hash), fmt.Sprint(h.HashKV.HashRevision)})
	}
	return rows
}

// unusedPercent returns the percentage of the database file that is not in use, or 0 if the server reports no size.
func unusedPercent(r *pb.StatusResponse) int64 {
	if r.GetDbSize() == 0 {
		return 0
	}
	return 100 - r.GetDbSizeInUse()*100/r.GetDbSize()
}

// BytesText writes a size with decimal units and, below ten, one digit after the point: 20 kB,
// 2.1 GB. A negative size means no quota, and is printed as an unsigned number, as etcdctl
// does.
func BytesText(n int64) string {
	value, prefix := humanize.ComputeSI(float64(uint64(n)))
	if value < 10 {
		return humanize.Bytes(uint64(n))
	}

	// etcdctl has go-humanize 1.0, which rounds twice: 45.46 becomes 45.5, and then 46.
	return fmt.Sprintf("%.0f %sB", math.Floor(value*10+0.5)/10, prefix)
}

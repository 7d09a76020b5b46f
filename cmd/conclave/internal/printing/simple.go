package printing

import (
	"fmt"
	"io"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/term"
)

// simplePrinter writes the default format: plain text, with one item per line.
type simplePrinter struct {
	Out, errOut    io.Writer
	hex, valueOnly bool
}

func (p *simplePrinter) kv(kv *mvccpb.KeyValue) {
	if !p.valueOnly {
		key := p.text(kv.GetKey())
		if term.IsScreen(p.Out) { // a key with a newline would look like a key and a value
			key = term.Escape(key)
		}
		fmt.Fprintln(p.Out, key)
	}
	fmt.Fprintln(p.Out, p.text(kv.GetValue()))
}

// text returns bytes as they are or, with --hex, as \x61\x62.
func (p *simplePrinter) text(b []byte) string {
	if !p.hex {
		return string(b)
	}
	var s strings.Builder
	for _, c := range b {
		fmt.Fprintf(&s, `\x%02x`, c)
	}
	return s.String()
}

func (p *simplePrinter) Get(r *clientv3.GetResponse) error {
	for _, kv := range r.Kvs {
		p.kv(kv)
	}
	return nil
}

func (p *simplePrinter) Put(r *clientv3.PutResponse) error {
	fmt.Fprintln(p.Out, "OK")
	if r.PrevKv != nil {
		p.kv(r.PrevKv)
	}
	return nil
}

func (p *simplePrinter) Del(r *clientv3.DeleteResponse) error {
	fmt.Fprintln(p.Out, r.Deleted)
	for _, kv := range r.PrevKvs {
		p.kv(kv)
	}
	return nil
}

func (p *simplePrinter) Txn(r *clientv3.TxnResponse) error {
	if r.Succeeded {
		fmt.Fprintln(p.Out, "SUCCESS")
	} else {
		fmt.Fprintln(p.Out, "FAILURE")
	}
	for _, op := range r.Responses {
		fmt.Fprintln(p.Out)
		if err := printOp(p, op); err != nil {
			fmt.Fprintf(p.Out, "unexpected response %+v\n", op)
		}
	}
	return nil
}

// printOp prints one response inside a transaction.
func printOp(p Printer, op *pb.ResponseOp) error {
	switch v := op.GetResponse().(type) {
	case *pb.ResponseOp_ResponseRange:
		return p.Get((*clientv3.GetResponse)(v.ResponseRange))
	case *pb.ResponseOp_ResponsePut:
		return p.Put((*clientv3.PutResponse)(v.ResponsePut))
	case *pb.ResponseOp_ResponseDeleteRange:
		return p.Del((*clientv3.DeleteResponse)(v.ResponseDeleteRange))
	}
	return fmt.Errorf("response of type %T", op.GetResponse())
}

func (p *simplePrinter) rows(rows [][]string) error {
	for _, row := range rows {
		fmt.Fprintln(p.Out, strings.Join(row, ", "))
	}
	return nil
}

func (p *simplePrinter) MemberList(r *clientv3.MemberListResponse) error {
	return p.rows(memberRows(r))
}

func (p *simplePrinter) MemberAdd(r *clientv3.MemberAddResponse) error {
	as := " "
	if r.Member.GetIsLearner() {
		as = " as learner "
	}
	_, err := fmt.Fprintf(p.Out, "Member %16x added%sto cluster %16x\n", r.Member.GetID(), as, r.Header.GetClusterId())
	return err
}

func (p *simplePrinter) MemberRemove(id uint64, r *clientv3.MemberRemoveResponse) error {
	_, err := fmt.Fprintf(p.Out, "Member %16x removed from cluster %16x\n", id, r.Header.GetClusterId())
	return err
}

func (p *simplePrinter) MemberUpdate(id uint64, r *clientv3.MemberUpdateResponse) error {
	_, err := fmt.Fprintf(p.Out, "Member %s updated in cluster %16x\n", p.member(id, r.Members), r.Header.GetClusterId())
	return err
}

func (p *simplePrinter) MemberPromote(id uint64, r *clientv3.MemberPromoteResponse) error {
	_, err := fmt.Fprintf(p.Out, "Member %s promoted in cluster %16x\n", p.member(id, r.Members), r.Header.GetClusterId())
	return err
}

func (p *simplePrinter) MoveLeader(from, to uint64, _ *clientv3.MoveLeaderResponse) error {
	_, err := fmt.Fprintf(p.Out, "Leadership transferred from %x to %x\n", from, to)
	return err
}

func (p *simplePrinter) EndpointStatus(list []EndpointStatus) error {
	if term.IsScreen(p.Out) && len(list) > 0 {
		return List(statusTable(list), "")(p.Out)
	}
	return p.rows(statusRows(list))
}

func (p *simplePrinter) EndpointHashKV(list []EndpointHashKV) error {
	return p.table(hashKVHeader, hashKVRows(list)...)
}

func (p *simplePrinter) EndpointHealth(list []EndpointHealth) error {
	for _, h := range list {
		if h.Error == "" {
			_ = term.Fprint(p.Out, h.Endpoint, " is ", term.Good.Text("healthy"), ": successfully committed proposal: took = ", h.Took, "\n") // the stream records a failure
		} else {
			_ = term.Fprint(p.errOut, h.Endpoint, " is ", term.Bad.Text("unhealthy"), ": failed to commit proposal: ", h.Error, "\n") // the exit code reports it too
		}
	}
	return nil
}

// Alarm prints alarms as etcdctl 3.7 does. etcdctl uses protobuf's debug format, which separates fields with one or two
// spaces depending on the build; this always uses one. With --hex, the ID is formatted as in member list.
func (p *simplePrinter) Alarm(r *clientv3.AlarmResponse) error {
	format := "memberID:%d alarm:%s\n"
	if p.hex {
		format = "memberID:%x alarm:%s\n"
	}
	for _, a := range r.Alarms {
		fmt.Fprintf(p.Out, format, a.GetMemberID(), a.GetAlarm())
	}
	return nil
}

// IsSimple reports whether a printer writes the default format, in which commands may
// add words of their own.
func IsSimple(p Printer) bool {
	_, ok := p.(*simplePrinter)
	return ok
}

// ValuesOnly makes a printer leave out keys. ok is false if its format cannot.
func ValuesOnly(p Printer) (ok bool) {
	simple, ok := p.(*simplePrinter)
	if ok {
		simple.valueOnly = true
	}
	return ok
}

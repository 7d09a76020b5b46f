package printing

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func (u unsupported) Downgrade(string, *clientv3.DowngradeResponse) error { return u.err() }

func (p *simplePrinter) Downgrade(action string, r *clientv3.DowngradeResponse) error {
	_, err := fmt.Fprintf(p.Out, "Downgrade %s success, cluster version %s\n", action, (*pb.DowngradeResponse)(r).GetVersion())
	return err
}

func (p *jsonPrinter) Downgrade(_ string, r *clientv3.DowngradeResponse) error {
	return p.write((*pb.DowngradeResponse)(r))
}

func (p *protobufPrinter) Downgrade(_ string, r *clientv3.DowngradeResponse) error {
	return p.write((*pb.DowngradeResponse)(r))
}

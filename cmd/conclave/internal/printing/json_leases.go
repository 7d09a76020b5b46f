package printing

import clientv3 "go.etcd.io/etcd/client/v3"

// Watches and leases are written as etcd's client has them, not as they come
// over the wire, and --hex changes nothing: so does etcdctl.

func (p *jsonPrinter) Watch(r *clientv3.WatchResponse) error           { return p.write(r) }
func (p *jsonPrinter) LeaseGrant(r *clientv3.LeaseGrantResponse) error { return p.write(r) }
func (p *jsonPrinter) Leases(r *clientv3.LeaseLeasesResponse) error    { return p.write(r) }

func (p *jsonPrinter) LeaseRevoke(_ clientv3.LeaseID, r *clientv3.LeaseRevokeResponse) error {
	return p.write(r)
}

func (p *jsonPrinter) LeaseKeepAlive(r *clientv3.LeaseKeepAliveResponse) error { return p.write(r) }

func (p *jsonPrinter) LeaseTimeToLive(r *clientv3.LeaseTimeToLiveResponse, _ bool) error {
	return p.write(r)
}

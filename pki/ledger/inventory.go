package ledger

import (
	"iter"
	"strconv"

	"github.com/conclave-kv/conclave/internal/base/cow"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// inventory has the records of issued certificates. A copy is a snapshot.
//
// Its index counts the records of a group that expire before or after any time, without reading them. Running
// totals could not do that: commands have the clocks of different members, so their times also go backward.
type inventory struct {
	bySerial cow.Map[*pb.Issued]
	index    cow.Map[*pb.Issued] // by group, expiry and serial number; only in memory
}

// A group is a set of records in the index. No group's name begins with that of another.
type group string

const (
	allRecords group = "all"
	allLogins  group = "logins"
)

// requestsBy is the group of a caller's records that are not from logins, and loginsBy that of the others.
func requestsBy(caller string) group { return group("r" + strconv.Quote(caller)) }
func loginsBy(caller string) group   { return group("l" + strconv.Quote(caller)) }

// The keys of a group are between start and end.
func (g group) start() string { return string(g) + "\x00" }
func (g group) end() string   { return string(g) + "\x01" }

// at returns the prefix of the keys of the records that expire at a time.
func (g group) at(notAfter int64) string {
	const signBit = 1 << 63 // inverted, so that negative times sort first
	return g.start() + string(numberKey(uint64(notAfter)^signBit))
}

func indexKeys(i *pb.Issued) []string {
	key := func(g group) string { return g.at(i.GetNotAfter()) + string(i.GetSerial()) }
	if i.GetLogin() != nil {
		return []string{key(allRecords), key(allLogins), key(loginsBy(i.GetBy()))}
	}
	return []string{key(allRecords), key(requestsBy(i.GetBy()))}
}

func newInventory(bySerial map[string]*pb.Issued) inventory {
	index := make(map[string]*pb.Issued, 2*len(bySerial))
	for _, i := range bySerial {
		for _, key := range indexKeys(i) {
			index[key] = i
		}
	}
	return inventory{cow.From(bySerial), cow.From(index)}
}

func (v *inventory) len() int { return v.bySerial.Len() }

// all iterates over the records with their serial numbers.
func (v *inventory) all() iter.Seq2[string, *pb.Issued] { return v.bySerial.All() }

// of returns the records of a group, ordered by expiry and then serial number.
func (v *inventory) of(g group) cow.Range[*pb.Issued] { return v.index.Range(g.start(), g.end()) }

// expired returns those records of a group whose NotAfter is before now.
func (v *inventory) expired(g group, now int64) cow.Range[*pb.Issued] {
	return v.index.Range(g.start(), g.at(now))
}

// unexpired returns those records of a group whose NotAfter is now or later.
func (v *inventory) unexpired(g group, now int64) cow.Range[*pb.Issued] {
	return v.index.Range(g.at(now), g.end())
}

// put adds a record, or replaces the one with the same serial number.
func (v *inventory) put(i *pb.Issued) {
	if old := v.bySerial.GetBytes(i.GetSerial()); old != nil {
		v.delete(old)
	}
	v.bySerial.Set(string(i.GetSerial()), i)
	for _, key := range indexKeys(i) {
		v.index.Set(key, i)
	}
}

// delete removes a record that the inventory has returned.
func (v *inventory) delete(i *pb.Issued) {
	v.bySerial.Delete(string(i.GetSerial()))
	for _, key := range indexKeys(i) {
		v.index.Delete(key)
	}
}

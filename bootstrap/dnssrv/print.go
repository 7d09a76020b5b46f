package dnssrv

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// printedTTL is the TTL of printed records, in seconds. They are maintained manually, so they rarely change.
const printedTTL = 300

// Printers write records for other name servers, by the name of the format.
var Printers = map[string]func(w io.Writer, domain string, records []Record) error{
	"bind":    printBIND,
	"route53": printRoute53,
	"text":    printText,
}

// recordSet is all records of one name and type.
type recordSet struct {
	name, kind string
	values     []string // as in a zone file
}

// recordSets sorts records by name: services first, since an underscore is before
// letters.
func recordSets(domain string, records []Record) ([]recordSet, error) {
	z, err := newZone(domain, 1, netip.Addr{}, records)
	if err != nil {
		return nil, err
	}

	var sets []recordSet
	for _, name := range slices.Sorted(maps.Keys(z.names)) {
		for _, kind := range []uint16{dns.TypeSRV, dns.TypeA, dns.TypeAAAA} {
			found, _ := z.find(name, kind)
			if len(found) == 0 {
				continue
			}

			set := recordSet{name: name, kind: dns.TypeToString[kind]}
			for _, rr := range found {
				set.values = append(set.values, strings.TrimPrefix(rr.String(), rr.Header().String()))
			}
			sets = append(sets, set)
		}
	}
	return sets, nil
}

// printBIND writes lines of a zone file (RFC 1035). The names are fully qualified, so they do not depend on $ORIGIN.
func printBIND(w io.Writer, domain string, records []Record) error {
	return printLines(w, domain, records, func(set recordSet, value string) string {
		return fmt.Sprintf("%s %d IN %s %s", set.name, printedTTL, set.kind, value)
	})
}

// printText writes what the forms of most providers ask for: type, name, value.
func printText(w io.Writer, domain string, records []Record) error {
	return printLines(w, domain, records, func(set recordSet, value string) string {
		return fmt.Sprintf("%-4s %s %s", set.kind, normalizeName(set.name), normalizeName(value))
	})
}

// PrintJSON writes a JSON array with one object for each name and type.
func PrintJSON(w io.Writer, domain string, records []Record) error {
	sets, err := recordSets(domain, records)
	if err != nil {
		return err
	}
	list := make([]map[string]any, len(sets))
	for i, set := range sets {
		list[i] = map[string]any{"name": set.name, "type": set.kind, "ttl_seconds": printedTTL, "values": set.values}
	}
	return json.NewEncoder(w).Encode(list)
}

func printLines(w io.Writer, domain string, records []Record, line func(recordSet, string) string) error {
	sets, err := recordSets(domain, records)
	for _, set := range sets {
		for _, value := range set.values {
			if _, err := fmt.Fprintln(w, line(set, value)); err != nil {
				return err
			}
		}
	}
	return err
}

// printRoute53 writes a change batch as `aws route53 change-resource-record-sets`
// takes it.
func printRoute53(w io.Writer, domain string, records []Record) error {
	type value struct{ Value string }
	type set struct {
		Name, Type      string
		TTL             int
		ResourceRecords []value
	}
	type change struct {
		Action            string
		ResourceRecordSet set
	}

	batch := struct {
		Comment string
		Changes []change
	}{Comment: "members of " + normalizeName(domain)}
	sets, err := recordSets(domain, records)
	if err != nil {
		return err
	}

	for _, s := range sets {
		c := change{"UPSERT", set{Name: s.name, Type: s.kind, TTL: printedTTL}}
		for _, v := range s.values {
			c.ResourceRecordSet.ResourceRecords = append(c.ResourceRecordSet.ResourceRecords, value{v})
		}
		batch.Changes = append(batch.Changes, c)
	}

	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	return out.Encode(batch)
}

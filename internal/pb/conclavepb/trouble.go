package conclavepb

import (
	"cmp"
	"maps"
	"slices"
)

// maxAffectedClients bounds ClientTrouble.Clients.
const maxAffectedClients = 5

// MergeTrouble adds up the entries that have the same code, and sorts the sums by code. They share no
// memory with parts.
func MergeTrouble(parts []*ClientTrouble) []*ClientTrouble {
	sums := map[string]*ClientTrouble{}
	for _, part := range parts {
		sum := sums[part.GetCode()]
		if sum == nil {
			sum = &ClientTrouble{Code: part.GetCode(), LastSeconds: part.GetLastSeconds()}
			sums[sum.Code] = sum
		}

		sum.Count += part.GetCount()
		sum.LastSeconds = min(sum.LastSeconds, part.GetLastSeconds())
		sum.Clients = append(sum.Clients, part.GetClients()...)
	}

	for _, sum := range sums {
		sum.Clients = mostAffected(sum.Clients)
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b *ClientTrouble) int { return cmp.Compare(a.Code, b.Code) })
}

// mostAffected adds up the entries of each client, and returns the largest sums.
func mostAffected(parts []*ClientTrouble_Client) []*ClientTrouble_Client {
	type client struct{ user, address string }

	sums := map[client]*ClientTrouble_Client{}
	for _, part := range parts {
		key := client{user: part.GetUser()}
		if key.user == "" {
			key.address = part.GetAddress()
		}

		if sums[key] == nil {
			sums[key] = &ClientTrouble_Client{User: part.GetUser(), Address: part.GetAddress()}
		}
		sums[key].Count += part.GetCount()
	}

	sorted := slices.SortedFunc(maps.Values(sums), func(a, b *ClientTrouble_Client) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.User, b.User), cmp.Compare(a.Address, b.Address))
	})
	return sorted[:min(len(sorted), maxAffectedClients)]
}

// HideClients removes the names and addresses, which only administrators may see.
func HideClients(all []*ClientTrouble) {
	for _, trouble := range all {
		trouble.Clients = nil
	}
}

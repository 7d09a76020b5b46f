package merge

import (
	"cmp"
	"slices"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// Each search tries at most 2^24 combinations, so a wrong one matches with a probability of 2^-40.
const (
	maxSubsets = 24      // changes of which all subsets are tried
	maxPairs   = 1 << 12 // changes of which all pairs are tried
)

func sumOf(items []item) (s digest.Sum) {
	for _, it := range items {
		s.Add(it.Hash)
	}
	return s
}

// search returns the indexes of changes that add up to need.
func search(changes []digest.Sum, need digest.Sum) (chosen []int, ok bool) {
	if len(changes) > maxSubsets { // too many for all subsets: try single changes and pairs
		seen := map[digest.Sum]int{}
		for i, c := range changes {
			if c == need {
				return []int{i}, true
			}
			if j, ok := seen[need.Minus(c)]; ok {
				return []int{j, i}, true
			}
			if len(changes) <= maxPairs {
				seen[c] = i
			}
		}
		return nil, false
	}

	// Meet in the middle: for each subset of the upper half, look up the remainder among those of the lower half.
	half := len(changes) / 2
	lows := map[digest.Sum]int{}
	for low, sum := range subsets(changes[:half]) {
		lows[sum] = low
	}

	for high, sum := range subsets(changes[half:]) {
		if low, ok := lows[need.Minus(sum)]; ok {
			for i := range changes {
				if (high<<half|low)>>i&1 != 0 {
					chosen = append(chosen, i)
				}
			}
			return chosen, true
		}
	}
	return nil, false
}

// subsets returns the sums of all subsets. The bits of an index say which changes it includes.
func subsets(changes []digest.Sum) []digest.Sum {
	sums := make([]digest.Sum, 1, 1<<len(changes))
	for _, c := range changes {
		for _, s := range sums {
			sums = append(sums, s.Plus(c))
		}
	}
	return sums
}

// A candidate is an item, and a bit for each list that has it.
type candidate struct {
	item
	listMask uint64
}

// distinctItems returns the distinct items of up to 64 lists, in order of key.
func distinctItems(lists [][]item) (all []candidate) {
	indexByHash := map[uint64]int{}
	for bit, list := range lists {
		for _, it := range list {
			i, ok := indexByHash[it.Hash]
			if !ok {
				i = len(all)
				indexByHash[it.Hash] = len(all)
				all = append(all, candidate{item: it})
			}
			all[i].listMask |= 1 << bit
		}
	}
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Or(byKey(a.item, b.item), cmp.Compare(a.listMask, b.listMask)) })
	return all
}

// combine returns the items that have the digest want. It tries each list, then the first list with
// corrections from one other, and then with corrections from all.
func combine(lists [][]item, want digest.Sum) ([]item, bool) {
	for _, list := range lists {
		if sumOf(list) == want {
			return list, true
		}
	}

	lists = lists[:min(len(lists), 64)]
	all := distinctItems(lists)
	allLists := uint64(1)
	// Each mask selects the first list (bit 0) and one other.
	var masks []uint64
	for bit := 1; bit < len(lists); bit++ {
		if len(lists[bit]) > 0 {
			masks = append(masks, 1|1<<bit)
			allLists |= 1 << bit
		}
	}

	for _, mask := range append(masks, allLists) {
		for _, runs := range []bool{true, false} {
			if items, ok := correct(all, mask, runs, want); ok {
				return items, true
			}
		}
	}
	return nil, false
}

// correct searches for changes to the first list where the lists in mask disagree. With runs, neighbors
// that are in the same lists change together, as the records of a lost page do.
func correct(all []candidate, mask uint64, runs bool, want digest.Sum) (items []item, ok bool) {
	var changes []digest.Sum
	var firstSum digest.Sum
	changeOf := make([]int, len(all)) // of each candidate, counted from 1
	previous := mask

	for i, c := range all {
		inLists := c.listMask & mask
		if inLists == 0 {
			continue
		}
		if inLists&1 != 0 {
			firstSum.Add(c.Hash)
		}

		if inLists != mask {
			if inLists != previous || !runs {
				changes = append(changes, digest.Sum{})
			}
			changeOf[i] = len(changes)
			if inLists&1 != 0 {
				changes[len(changes)-1].Remove(c.Hash)
			} else {
				changes[len(changes)-1].Add(c.Hash)
			}
		}
		previous = inLists
	}

	chosen, ok := search(changes, want.Minus(firstSum))
	// Keep the items of the first list that no chosen change removes, and those that one adds.
	for i := 0; ok && i < len(all); i++ {
		if (all[i].listMask&1 != 0) != slices.Contains(chosen, changeOf[i]-1) {
			items = append(items, all[i].item)
		}
	}
	return items, ok
}

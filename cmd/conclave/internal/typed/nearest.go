package typed

import (
	"slices"
	"strings"
)

// SameWords are words of etcd's v2 tools that tutorials still use, with the words of the same
// meaning today.
var SameWords = map[string][]string{
	"set": {"put"}, "rm": {"del"}, "ls": {"get", "--prefix", "--keys-only"}, "cluster-health": {"endpoint", "health", "--cluster"},
}

// OldWords are v2 words whose meaning has changed, with what to write today.
var OldWords = map[string]string{
	"mk": "put", "update": "put", "delete": "del", "backup": "snapshot save", "hashkv": "endpoint hashkv",
	"start": "", "server": "", "status": "endpoint status", "health": "endpoint health", "members": "member list",
}

// KubectlWords are commands that users of kubectl and similar tools try, with conclave's equivalents.
var KubectlWords = map[string]string{
	"conclave undo":                    "revert",
	"conclave rollback":                "revert",
	"conclave ui":                      "console",
	"conclave whoami":                  "status, which shows your user and cluster",
	"conclave config":                  "context list, context show or context use",
	"conclave context current":         "show",
	"conclave context current-context": "show",
	"conclave context get-contexts":    "list",
	"conclave context use-context":     "use",
}

// UtlWords are commands of etcdutl that conclave does not have, with what to use instead.
var UtlWords = map[string]string{
	"defrag":  "members defragment online, automatically or with conclave defrag",
	"migrate": "it starts directly on the data directory of a stopped etcd 3.4 to 3.7",
}

// maxSuggestLen is the length in bytes of the longest word to find a suggestion for. Longer ones are not typos, and
// the search is quadratic.
const maxSuggestLen = 64

// DidYouMean returns a hint that names the candidate nearest to word, or "".
// prefix stands before the candidate ("--" for flags).
func DidYouMean(word, prefix string, candidates []string) string {
	if len(word) > maxSuggestLen {
		return ""
	}

	// Allow one edit for every three characters, and at least one.
	best, distance := "", 1+max(1, len(word)/3)
	for _, c := range slices.Sorted(slices.Values(candidates)) {
		if d := editDistance(word, c); d < distance {
			best, distance = c, d
		}
	}

	// Otherwise the word may be an abbreviation. One or two characters would match too many candidates.
	if best == "" && len(word) > 2 {
		i := slices.IndexFunc(candidates, func(c string) bool { return strings.Contains(c, word) })
		if i >= 0 {
			best = candidates[i]
		}
	}

	if best == "" {
		return ""
	}
	return "; did you mean " + prefix + best + "?"
}

// Misspells reports whether word is name, with at most one typo.
func Misspells(word, name string) bool {
	return len(word) <= maxSuggestLen && editDistance(word, name) <= 1
}

// editDistance counts the insertions, deletions, replacements and swaps of
// neighbours that turn a into b (optimal string alignment).
func editDistance(a, b string) int {
	// rows[i][j] is the distance between a[:i] and b[:j].
	rows := make([][]int, len(a)+1)
	for i := range rows {
		rows[i] = make([]int, len(b)+1)
		rows[i][0] = i
	}
	for j := range len(b) + 1 {
		rows[0][j] = j
	}

	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			d := min(rows[i-1][j]+1, rows[i][j-1]+1, rows[i-1][j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				d = min(d, rows[i-2][j-2]+1)
			}
			rows[i][j] = d
		}
	}
	return rows[len(a)][len(b)]
}

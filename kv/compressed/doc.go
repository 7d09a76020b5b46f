// Package compressed compresses and decompresses values with Zstandard (RFC 8878).
//
// Objects of one kind are similar: each pod repeats the field names, labels and images of
// other pods. So the values of a group of keys share a dictionary, which is simply a few of these
// values. The encoder then refers to text in the dictionary instead of writing it again. On
// Kubernetes' pods that more than doubles the ratio. Dictionaries that Zstandard's usual training
// selects were no better on them, and take seconds to train.
//
// The dictionaries are in a bucket of the same file as the values. They never change and are never
// removed, so a value can always be read.
//
// The package must not know records, revisions or the log. It imports no clock, no randomness and no
// network, and owns no goroutine. Two files with the same values may differ in their dictionaries.
package compressed

// Package segment defines how continuous backup stores committed log entries, and reads them back.
// A restore is a snapshot followed by a replay of these entries. The package does not know what an
// entry means.
//
// A segment is an object of one or more frames. A frame has a clear header, a body and a checksum
// (frame.go). The body repeats the header, and is compressed and then encrypted. So segments are
// merged by concatenation, and verified without the private key.
//
// Each frame names the entry before its first by index, term and time. Frames are linked by entries
// and not by hashes of frames, because two leaders may cut the same entries differently. Segments
// may therefore overlap, and a Reader skips the entries that it already has.
//
// Names carry all ranges, so a listing is enough to compute the restorable windows (window.go). They sort by
// branch and log index, so a running cluster lists only the ranges that it needs (list.go).
//
// The package owns no goroutine.
package segment

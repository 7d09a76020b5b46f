// Package mesh holds the sessions between members: each member dials every other one, and
// everything that they say to each other travels on these connections. So a member that is
// cut off is cut off for everything.
//
// The package must never know raft, elections, the log or the state: it carries payloads, and
// gives them to the functions that Mesh.Handle and Config.Frames name. A Mesh owns the
// goroutines listed below, and Close waits for all of them.
//
// # Which connection a frame takes
//
// A frame to a peer travels on the connection which that peer dialled. Only while there
// is none does it travel on the one dialled here: a member whose listener nobody can reach
// must not look healthy. Answers follow the same rule, so a request and its answer usually
// travel on different connections; a Peer joins them by the request's id.
//
// Only the answer of a QuickHandler returns on the connection of its request. So it carries
// TCP's acknowledgement too, and a read costs two packets between members instead of four.
//
// # Who may open a session
//
// The first message on a connection, the hello, decides. A removed id is refused for
// ever, with a code of its own. An id that is in no table here is let in if its certificate
// is of the running CA: it may belong to the leader, added while this member was away.
//
// Each process draws a number when it starts, and its hello carries it. So a member
// notices a second process under one id, as a copy of a data directory makes. The second
// one is refused while the first one answers a ping within half an election timeout, and
// ends after ten seconds of refusals. If the first one does not answer, it has to go. This
// guards against mistakes. It does not help in a partition that keeps both processes apart,
// each with some of the peers.
//
// # Copies
//
// The hello also carries Config.Starts, which tells a copy from its original after restarts
// too. Config.Copy learns of each second process, and Config.Rejected says which ones the
// cluster has rejected. A rejected process gets no session, and its answer to a hello is
// ignored: it cannot tell this member that it was removed, is a duplicate or is revoked.
//
// A copy that nobody has rejected yet may answer at an address that only Config.Addresses
// added. A refusal from there neither counts toward Mesh.Duplicate nor resets its timer, and
// never matches ErrRemoved.
//
// # Replacing a connection
//
// A connection is dialled again before a certificate expires, and for other URLs. The new one
// takes over: both sides send what they had queued on the old one, then a last frame. No
// call fails.
//
// # Writing
//
// The goroutine that queues a small frame also writes it, if the connection is at rest and
// the write does not block: then a wake-up costs more than the write. All other frames are
// written by the connection's writer, many at a time.
//
// # Files
//
//	mesh.go       a Mesh and its peers           config.go    what it needs, its limits
//	accept.go     connections that came          dial.go      connections that it makes
//	hello.go      the first message              attach.go    a session becomes a peer's
//	duplicate.go  two processes under one id     former.go    members that left
//	copies.go     copies of a data directory
//	session.go    one connection                 writer.go, direct.go  writing to it
//	queue.go      frames that wait               handover.go  one connection replaces another
//	keepalive.go  pings and silence              clock.go     clocks that differ
//	peer.go       both connections with a peer   status.go    what is known about it
//	frame.go      the wire format                handler.go   who answers which kind
//	call.go, request.go  asking a peer           respond.go   answering one
//	http.go       HTTP on the peer port          metrics.go, errors.go
//
// # Goroutines
//
// A Mesh owns one goroutine for each listener and accepted connection that has said no
// hello, one dialler for each peer, a reader and a writer for each session, one that pings
// on all of them, one for each call that a Handler answers, one for each removed peer whose
// connections end later, and the HTTP server.
package mesh

// Package mesh is the peer transport. Each member dials every other one, and all traffic between them uses
// these sessions. So a member that is cut off is cut off completely.
//
// The package must not know raft, elections, the log or the state. It carries payloads, and passes them to
// the functions in Mesh.Handle and Config.Frames. A Mesh owns the goroutines listed below, and Close waits
// for all of them.
//
// # Which connection a frame takes
//
// A frame to a peer uses the connection that the peer dialed. The connection that this member dialed is only
// the fallback, because a member whose listener is unreachable must not look healthy. Responses follow the
// same rule, so a request and its response usually use different connections. A Peer matches them by the
// request's ID.
//
// Only the response of a QuickHandler returns on the connection of its request. It then also carries TCP's
// acknowledgement, so a read costs two packets between members instead of four.
//
// # Control and bulk connections
//
// TCP delivers in order, so a heartbeat would wait for every lost packet of the entries before it. Each
// connection above is therefore a control connection, and its dialer opens a bulk connection beside it. That
// carries the lane Bulk, which includes calls and responses above 4 KiB. Frames keep their order only within
// a lane, and only while the connection stays the same.
//
// A bulk connection passes the same checks as any other, in its hello and at each ping. It must also have the
// process and the transport of its control connection, and is replaced and closed with it. If it breaks
// alone, pending requests fail and it is dialed again, but PeerStatus does not change. Frames wait two
// seconds for it, and then use the control connection.
//
// # Slow is not dead
//
// An open connection times out after Times.Silence without a sign of life, however long a frame takes. The
// receiver of bulk data reports its progress, which is such a sign for the sender: see Peer.BulkProgress.
//
// # Who may open a session
//
// The first message on a connection, the hello, decides. The ID of a removed member is refused permanently,
// with its own code. An unknown ID is admitted if its certificate is from the cluster's CA, because it may
// belong to a leader that was added while this member was down.
//
// Each process picks a random number when it starts, and sends it in its hello. So a member notices a second
// process with the same ID, such as one that runs on a copy of a data directory. The second process is
// refused while the first one responds to a ping within half an election timeout, and exits after ten seconds
// of refusals. If the first one does not respond, it is disconnected. This guards against mistakes. It does
// not help in a partition in which each process reaches different peers.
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
// # Hints
//
// A DNS cache may return a peer's old address for a while. If a host name in an https URL fails or is slow, the
// dialer therefore also tries the IP addresses at which this member or another one is connected to the peer, with the
// URL's port. TLS and the hello verify such a connection like any other, and a refusal from there is ignored. The last
// hint is Config.Remembered, with which members restart while DNS is down. It is never passed on to other members.
// The dialer keeps trying the name, and replaces the connection when that works.
//
// # Replacing a connection
//
// A connection is dialed again before a certificate expires, and when the peer's URLs change. Both sides then
// send what they had queued on the old connection, followed by a final frame, so no call fails.
//
// # Two transports
//
// While a cluster adopts the built-in CA, a member also has Config.Old. It dials with the main TLS settings first,
// and falls back to the old ones on a new connection. An attacker can force that fallback, but gains only what the
// old transport allowed, and the peer is then not Proved. CloseOld ends the fallback.
//
// # Writing
//
// The goroutine that queues a small frame also writes it if the connection is idle and the write does not
// block, because waking the writer would cost more. The connection's writer writes all other frames, in
// batches.
//
// # Files
//
//	mesh.go       a Mesh and its peers           config.go    settings and limits
//	accept.go     inbound connections            dial.go      outbound connections
//	hello.go      the first message              attach.go    a session becomes a peer's
//	duplicate.go  two processes under one id     former.go    members that left
//	copies.go     copies of a data directory     old.go       a second transport
//	hints.go      addresses that DNS does not provide
//	bulk.go       the second connection          progress.go  reports of what has arrived
//	session.go    one connection                 writer.go, direct.go  writing to it
//	queue.go      frames that wait               handover.go  one connection replaces another
//	keepalive.go  pings and silence              clock.go     clocks that differ
//	peer.go       all connections with a peer    status.go    what is known about it
//	frame.go      the wire format                handler.go   the handler for each kind
//	call.go, request.go  sending requests        respond.go   sending responses
//	http.go       HTTP on the peer port          metrics.go, errors.go
//
// # Goroutines
//
// A Mesh owns one goroutine for each listener, for each accepted connection until its hello, for each call
// that a Handler serves, and for each removed peer until its connections close. It also owns a dialer for
// each peer, a reader and a writer for each session, one goroutine that pings all sessions, and the HTTP
// server. A dialer waits for the goroutines that ask for hints and follow them. The reader of a dialed
// bulk connection is also its dialer.
package mesh

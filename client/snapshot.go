package client

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// ReceiveSnapshot writes a snapshot stream to w, and verifies its trailing checksum.
func ReceiveSnapshot(w io.Writer, stream pb.Maintenance_SnapshotClient, progress func(done, total int64)) (version string, err error) {
	sum := sha256.New()
	size := int64(0)
	var tail []byte // the last bytes are not hashed, because they may be the checksum
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return version, err
		}

		version = m.GetVersion()
		size += int64(len(m.GetBlob()))
		tail = append(tail, m.GetBlob()...)
		if n := len(tail) - sha256.Size; n > 0 {
			sum.Write(tail[:n])
			tail = append(tail[:0], tail[n:]...)
		}

		if _, err := w.Write(m.GetBlob()); err != nil {
			return version, err
		}
		progress(size, size+int64(m.GetRemainingBytes()))
	}

	switch {
	case size%512 != sha256.Size:
		return version, fmt.Errorf("sha256 checksum not found [bytes: %d]: the stream ended early; save again", size)
	case !bytes.Equal(sum.Sum(nil), tail):
		return version, fmt.Errorf("sha256 of the %d bytes received is %x, the server sent %x; save again", size-sha256.Size, sum.Sum(nil), tail)
	}
	return version, nil
}

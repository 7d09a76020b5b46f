package listener

import (
	"net"
	"testing"
	"time"
)

func TestLimitUnsent_clientThatDoesNotRead(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_ = client.(*net.TCPConn).SetReadBuffer(maxUnsent)

	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	limitUnsent(server)
	data := make([]byte, 1<<20)
	_ = server.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
	if n, _ := server.Write(data); n == len(data) {
		t.Errorf("the kernel buffered all %d bytes", n)
	}
}

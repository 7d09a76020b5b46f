package loglimit

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

func TestBurst_summarizesEachPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		b := NewBurst(zerolog.New(&out), zerolog.WarnLevel, "more")
		want := strings.Repeat(`{"level":"warn","message":"one"}`+"\n", burstLines) + `{"level":"warn","count":3,"message":"more"}` + "\n"
		for _, end := range []func(){func() { time.Sleep(burstPeriod) }, b.Flush} {
			for range burstLines + 3 {
				b.Line().Msg("one")
			}
			end()
			synctest.Wait()
			if out.String() != want {
				t.Errorf("logged:\n%s", &out)
			}
			out.Reset()
		}
	})
}

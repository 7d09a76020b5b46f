//go:build linux

package robustness

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// A history is everything that the validators need to know about a round.
type history struct {
	Reports []report.ClientReport `json:"-"`
	// Log has the requests that were applied.
	Log []model.EtcdRequest
	// NotBefore has, for each short lease, the earliest time at which it may expire.
	NotBefore map[int64]time.Duration
	// UniqueRevisions is set if no request changes more than one key.
	UniqueRevisions bool
}

// limits bound a linearization search.
type limits struct {
	time time.Duration
	heap uint64 // bytes, of the whole process
}

// Most searches need little memory, but about one in 60 needs several GiB.
var searchLimits = limits{time: 4 * time.Minute, heap: max(2<<30, hostMemory()/2)}

// hostMemory returns the bytes of memory that this process may use, or 0 if that is unknown.
func hostMemory() uint64 {
	var info syscall.Sysinfo_t
	if syscall.Sysinfo(&info) != nil {
		return 0
	}
	total := uint64(info.Totalram) * uint64(info.Unit)  //nolint:unconvert // the type depends on the architecture
	text, _ := os.ReadFile("/sys/fs/cgroup/memory.max") // only in a container
	if limit, err := strconv.ParseUint(string(bytes.TrimSpace(text)), 10, 64); err == nil {
		return min(total, limit)
	}
	return total
}

// A validationResult is the result of validating a history.
type validationResult struct {
	results map[string]error // by check
	search  validate.LinearizationResult
	log     bytes.Buffer // the validators' explanations
}

func (v *validationResult) passed() bool {
	return errors.Join(slices.Collect(maps.Values(v.results))...) == nil
}

// searchMu is held during a search, because etcd's model has one global flag that aborts it.
var searchMu sync.Mutex

// validate runs etcd's validators. Their combined result is nil if some were skipped, so it is not used.
func (h *history) validate(l limits) (v *validationResult) {
	v = &validationResult{results: map[string]error{checkLinearization: errNotRun, checkWatch: errNotRun, checkSerializable: errNotRun}}
	expiries, err := h.expiries()
	v.results[checkExpiry] = err
	reports := append(h.withKnownOutcomes(), expiries)
	pinToRevisions(reports, h.Log)
	inversion := orderByRevision(reports)

	searchMu.Lock()
	defer searchMu.Unlock()
	defer abortSearchAbove(l.heap)()
	defer func() {
		if r := recover(); r != nil { // an event at a revision that the log does not reach
			v.results[checkWatch] = fmt.Errorf("the validator panicked: %v", r)
		}
	}()

	logger := zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig()), zapcore.AddSync(&v.log), zap.InfoLevel))
	result := validate.ValidateAndReturnVisualize(logger, validate.Config{ExpectRevisionUnique: h.UniqueRevisions}, reports, h.Log, l.time)
	if err := result.Assumptions.Error(); err != nil {
		v.results[checkLinearization] = fmt.Errorf("%w: %w", errNotRun, err)
		return v
	}

	totals := h.totals()
	v.search = result.Linearization
	v.results[checkLinearization] = validatorError(result.Linearization.Result, totals[totalOperations])
	if inversion != nil { // a failure even if the search timed out
		v.results[checkLinearization] = fmt.Errorf("%v: %w", result.Linearization.Result, inversion)
	}
	v.results[checkWatch] = validatorError(result.Watch, totals[totalEvents])
	v.results[checkSerializable] = validatorError(result.Serializable, totals[totalReadsAtRevision])
	return v
}

// validatorError returns nil only if a validator succeeded, and had something to examine.
func validatorError(r validate.Result, examined int) error {
	switch {
	case r.Status == validate.Success && examined > 0:
		return nil
	case r.Status == validate.Success:
		return fmt.Errorf("%w: the history has nothing for this validator", errNotRun)
	case r.Status == validate.Unknown:
		return errNotRun
	case r.Status == validate.Timeout || r.Status == validate.DeadlineExceeded:
		return errTimeout
	}
	return r.Error()
}

// abortSearchAbove aborts the search while the heap exceeds a size, until stop is called.
func abortSearchAbove(heap uint64) (stop func()) {
	done := make(chan struct{})
	aborted := false
	var wg sync.WaitGroup
	wg.Go(func() {
		sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		for sleep(done, time.Millisecond) {
			if metrics.Read(sample); sample[0].Value.Uint64() > heap {
				model.LinearizationDeadlineTripped.Store(1)
				aborted = true
			}
		}
	})

	return func() {
		close(done)
		wg.Wait()
		model.LinearizationDeadlineTripped.Store(0)
		if aborted {
			runtime.GC() // or this search's garbage would abort the next one
		}
	}
}

// operations yields the key-value and lease operations of all clients.
func (h *history) operations(yield func(*porcupine.Operation) bool) {
	for _, r := range h.Reports {
		for i := range r.KeyValue {
			if !yield(&r.KeyValue[i]) {
				return
			}
		}
	}
}

func requestOf(op *porcupine.Operation) model.EtcdRequest { return op.Input.(model.EtcdRequest) }

func responseOf(op *porcupine.Operation) model.MaybeEtcdResponse {
	return op.Output.(model.MaybeEtcdResponse)
}

// withKnownOutcomes returns the reports with the outcome of failed writes filled in from the log.
// etcd's validator does this only for unique puts and deletes, and every other one doubles the states
// of its model. The model allows both outcomes, so choosing one never makes an invalid history valid.
func (h *history) withKnownOutcomes() []report.ClientReport {
	applied, unknown := map[string]int{}, map[string]int{} // of requests without a response
	total := map[string]int{}
	logged := map[model.PutOptions]bool{}
	for _, request := range h.Log {
		applied[signature(request)]++
		for _, put := range putsOf(request) {
			logged[put] = true
		}
	}

	// etcd's validator assumes that a transaction was applied if any request deleted a key that it
	// deletes, and then tries it at every later position. A put that the log lacks rules that out.
	unapplied := func(request model.EtcdRequest) bool {
		puts := putsOf(request)
		return len(h.Log) > 0 && len(puts) > 0 && len(request.Txn.Conditions) == 0 && !logged[puts[0]]
	}

	for op := range h.operations {
		s := signature(requestOf(op))
		total[s]++
		if failure := responseOf(op).Error; failure == "" || failure == rpctypes.ErrLeaseNotFound.Error() {
			applied[s]--
		} else {
			unknown[s]++
		}
	}

	reports := slices.Clone(h.Reports)
	for i, r := range h.Reports {
		reports[i].KeyValue = nil
		for _, op := range r.KeyValue {
			request := requestOf(&op)
			failure := responseOf(&op).Error
			switch s := signature(request); {
			case failure != "" && request.Type == model.LeaseGrant:
				continue // no client knows that lease
			case failure != "" && unapplied(request):
				continue
			case failure == "" || s == "" || len(h.Log) == 0 || (request.Type == model.Txn && total[s] == 1): // keep the operation as it is
			case applied[s] == 0 || failure == rpctypes.ErrLeaseNotFound.Error():
				continue // it had no effect
			case applied[s] == unknown[s]: // all such requests without a response were applied
				op.Output = model.MaybeEtcdResponse{Persisted: true}
				op.Return = math.MaxInt64
			}
			reports[i].KeyValue = append(reports[i].KeyValue, op)
		}
	}
	return reports
}

// signature is equal for equal compactions, revocations and deletes, and empty for other requests.
func signature(request model.EtcdRequest) string {
	switch {
	case request.Type == model.Compact:
		return fmt.Sprint("compact ", request.Compact.Revision)
	case request.Type == model.LeaseRevoke:
		return fmt.Sprint("revoke ", request.LeaseRevoke.LeaseID)
	case request.Type == model.Txn && !request.IsRead() && len(putsOf(request)) == 0:
		return fmt.Sprint("delete ", request.Txn.Conditions, request.Txn.AllOperations())
	}
	return ""
}

// orderByRevision delays the start of each operation until all with a lower revision have started.
// The search tries operations in the order of their start, so it then rarely has to backtrack. A
// shorter operation has fewer valid positions, so this never makes an invalid history valid. It
// returns an error if an operation ended before one with a lower revision began.
func orderByRevision(reports []report.ClientReport) (inversion error) {
	byRevision := map[int64][]*porcupine.Operation{}
	for op := range (&history{Reports: reports}).operations {
		if r := responseOf(op); max(r.Revision, r.PersistedRevision) > 0 {
			revision := max(r.Revision, r.PersistedRevision)
			byRevision[revision] = append(byRevision[revision], op)
		}
	}

	var latestCall int64
	for _, revision := range slices.Sorted(maps.Keys(byRevision)) {
		latestLowerCall := latestCall
		for _, op := range byRevision[revision] {
			if op.Return < latestLowerCall && inversion == nil {
				inversion = fmt.Errorf("revision %d was returned at %v, but a request sent at %v returned a lower one",
					revision, time.Duration(op.Return), time.Duration(latestLowerCall))
			}
			if latestLowerCall+1 < op.Return {
				op.Call = max(op.Call, latestLowerCall+1)
			}
			latestCall = max(latestCall, op.Call)
		}
	}
	return inversion
}

// expiries returns an operation for each short lease that expired. Leases do not expire in etcd's
// model, so each expiry appears as a revocation by a client of its own. That begins when the TTL has
// passed and the writes before it in the log were sent. It ends when a later write is acknowledged.
// No other lease gets such an operation, so the model rejects its expiry.
func (h *history) expiries() (expiries report.ClientReport, err error) {
	writers := map[model.PutOptions]*porcupine.Operation{}
	maxClientID := 0
	for op := range h.operations {
		maxClientID = max(maxClientID, op.ClientId)
		for _, put := range putsOf(requestOf(op)) {
			if _, repeated := writers[put]; repeated {
				writers[put] = nil // the log entry cannot be attributed to one operation
			} else {
				writers[put] = op
			}
		}
	}

	state, _ := model.NewReplay(h.Log).StateForRevision(1)
	var latestCall int64
	ops := []porcupine.Operation{}
	firstOpen := 0 // ops[firstOpen:] have no return time yet
	for _, request := range h.Log {
		before := state
		state, _ = state.Step(request)
		if puts := putsOf(request); len(puts) > 0 && writers[puts[0]] != nil {
			write := writers[puts[0]]
			latestCall = max(latestCall, write.Call)
			for ; firstOpen < len(ops) && responseOf(write).Error == ""; firstOpen++ {
				ops[firstOpen].Return = write.Return
			}
		}

		if request.Type != model.LeaseRevoke || len(state.Leases) == len(before.Leases) {
			continue
		}
		if notBefore, ok := h.NotBefore[request.LeaseRevoke.LeaseID]; ok {
			response := model.MaybeEtcdResponse{Persisted: true, PersistedRevision: state.Revision}
			ops = append(ops, porcupine.Operation{
				ClientId: maxClientID + 1 + len(ops), Input: request, Output: response, Metadata: response,
				Call: max(latestCall, int64(notBefore)), Return: math.MaxInt64,
			})
		}
	}

	if len(ops) == 0 {
		err = fmt.Errorf("%w: no lease expired", errNotRun)
	}
	for i := range ops {
		op := &ops[i]
		id := requestOf(op).LeaseRevoke.LeaseID
		if early := h.NotBefore[id] - time.Duration(op.Return); early > 0 {
			err = errors.Join(err, fmt.Errorf("lease %x expired at least %v early", id, early))
		}
		op.Call = min(op.Call, op.Return-1) // the validators require it
	}
	return report.ClientReport{KeyValue: ops}, err
}

// The totals of a history.
const (
	totalOperations      = "successful operations"
	totalFailedWrites    = "failed writes"
	totalReadsAtRevision = "reads at a revision"
	totalLongValues      = "long values"
	totalShortLeases     = "short leases"
	totalEvents          = "watch events"
)

func (h *history) totals() map[string]int {
	totals := map[string]int{totalShortLeases: len(h.NotBefore)}
	for op := range h.operations {
		request := requestOf(op)
		if responseOf(op).Error != "" {
			if !request.IsRead() {
				totals[totalFailedWrites]++
			}
			continue
		}

		totals[totalOperations]++
		if request.Type == model.Range && request.Range.Revision != 0 {
			totals[totalReadsAtRevision]++
		}
		if puts := putsOf(request); len(puts) > 0 && puts[0].Value.Hash != 0 {
			totals[totalLongValues]++
		}
	}

	for _, r := range h.Reports {
		totals[totalEvents] += r.WatchEventCount()
	}
	return totals
}

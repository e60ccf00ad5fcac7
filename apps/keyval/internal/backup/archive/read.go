package archive

import (
	"context"
	"io"
	"iter"
	"sync"
)

// read is like readStored, with the plain text.
func (a *Archive) read(ctx context.Context, o *object, use func(io.Reader) error) error {
	return readStored(ctx, a.store, o, func(r io.Reader) error {
		plain, err := decrypt(r, a.identities)
		if err != nil {
			return err
		}
		return use(plain)
	})
}

type storedRecord struct {
	record
	segment *object
}

// readAhead is how many segments are downloaded at once. A day has thousands, and each takes a round trip.
const readAhead = 16

// records yields the records of segments. An error ends them, and comes with its segment.
func (a *Archive) records(ctx context.Context, segments []*object) iter.Seq2[storedRecord, error] {
	type download struct {
		data []byte
		err  error
	}
	return func(yield func(storedRecord, error) bool) {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var started []chan download
		var decoder segmentDecoder
		for i, o := range segments {
			for _, next := range segments[len(started):min(i+readAhead, len(segments))] {
				done := make(chan download, 1)
				started = append(started, done)
				running.Go(func() {
					data, err := a.download(ctx, next)
					done <- download{data, err}
				})
			}
			d := <-started[i]
			var records []record
			if d.err == nil {
				records, d.err = decoder.decode(o, d.data)
			}
			if d.err != nil {
				yield(storedRecord{segment: o}, d.err)
				return
			}
			for _, r := range records {
				if !yield(storedRecord{r, o}, nil) {
					return
				}
			}
		}
	}
}

func (a *Archive) download(ctx context.Context, segment *object) (data []byte, err error) {
	err = a.read(ctx, segment, func(plain io.Reader) error {
		data, err = io.ReadAll(io.LimitReader(plain, maxSegmentBytes))
		return err
	})
	return data, err
}

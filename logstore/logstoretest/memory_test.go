package logstoretest

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"sort"
	"sync"

	"github.com/hashicorp/raft"
)

// memory is a correct log store that is never closed.
type memory struct {
	mu      sync.RWMutex
	log     []*raft.Log // sorted by index, without duplicates
	values  map[string][]byte
	numbers map[string]uint64
}

func newMemory() *memory {
	return &memory{values: make(map[string][]byte), numbers: make(map[string]uint64)}
}

func (m *memory) copy() *memory {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return &memory{log: slices.Clone(m.log), values: maps.Clone(m.values), numbers: maps.Clone(m.numbers)}
}

func (m *memory) at(index uint64) int {
	return sort.Search(len(m.log), func(i int) bool { return m.log[i].Index >= index })
}

func (m *memory) FirstIndex() (uint64, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if len(m.log) == 0 {
		return 0, nil
	}
	return m.log[0].Index, nil
}

func (m *memory) LastIndex() (uint64, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if len(m.log) == 0 {
		return 0, nil
	}
	return m.log[len(m.log)-1].Index, nil
}

func (m *memory) GetLog(index uint64, l *raft.Log) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	i := m.at(index)
	if i == len(m.log) || m.log[i].Index != index {
		return raft.ErrLogNotFound
	}
	*l = *cloneEntry(m.log[i])
	return nil
}

func (m *memory) StoreLogs(logs []*raft.Log) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range logs {
		i := m.at(l.Index)
		if i < len(m.log) && m.log[i].Index == l.Index {
			m.log[i] = cloneEntry(l)
			continue
		}
		m.log = slices.Insert(m.log, i, cloneEntry(l))
	}
	return nil
}

func (m *memory) DeleteRange(low, high uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if low > high {
		return nil
	}
	to := m.at(high)
	if to < len(m.log) && m.log[to].Index == high {
		to++
	}
	m.log = slices.Delete(m.log, m.at(low), to)
	return nil
}

var errMissing = errors.New("not found")

func (m *memory) Get(key []byte) ([]byte, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	value, ok := m.values[string(key)]
	if !ok {
		return nil, errMissing
	}
	return bytes.Clone(value), nil
}

func (m *memory) Set(key, value []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.values[string(key)] = append([]byte{}, value...)
	return nil
}

func (m *memory) GetUint64(key []byte) (uint64, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	value, ok := m.numbers[string(key)]
	if !ok {
		return 0, errMissing
	}
	return value, nil
}

func (m *memory) SetUint64(key []byte, value uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.numbers[string(key)] = value
	return nil
}

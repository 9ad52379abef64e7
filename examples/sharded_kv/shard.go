package main

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"sync"
)

// shard is the state machine of one group.
type shard struct {
	mu     sync.RWMutex // guards values
	values map[string][]byte
}

// command sets or deletes a key. The key is not a string, because JSON would change one that is not UTF-8.
type command struct {
	Key, Value []byte
	Delete     bool
}

func (s *shard) Apply(data []byte) ([]byte, error) {
	var c command
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.Delete {
		delete(s.values, string(c.Key))
	} else {
		s.values[string(c.Key)] = c.Value
	}
	return nil, nil
}

func (s *shard) get(key string) ([]byte, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	value, ok := s.values[key]
	return value, ok
}

func (s *shard) Snapshot() ([]byte, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var snapshot bytes.Buffer
	err := gob.NewEncoder(&snapshot).Encode(s.values)
	return snapshot.Bytes(), err
}

func (s *shard) Restore(snapshot []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.values)
	return gob.NewDecoder(bytes.NewReader(snapshot)).Decode(&s.values)
}

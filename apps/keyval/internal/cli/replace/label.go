package replace

// This file has the label that tells, without the private key, what an encrypted backup is.

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/forkbikash/keyval/core/fsm"
)

// The label is a stanza in age's header, which programs that decrypt the file ignore:
//
//	-> keyval-backup cluster=ID index=N revision=N
const (
	labelType   = "keyval-backup"
	labelFormat = "cluster=%s index=%d revision=%d"
)

// labeledRecipient adds the label to the stanzas of a public key. age does not mix recipients with different
// labels of its own, such as postquantum, so the label is no recipient by itself.
type labeledRecipient struct {
	age.Recipient
	backup fsm.Description
}

func (r labeledRecipient) WrapWithLabels(fileKey []byte) (stanzas []*age.Stanza, labels []string, err error) {
	if inner, ok := r.Recipient.(age.RecipientWithLabels); ok {
		stanzas, labels, err = inner.WrapWithLabels(fileKey)
	} else {
		stanzas, err = r.Wrap(fileKey)
	}
	text := fmt.Sprintf(labelFormat, url.QueryEscape(r.backup.ClusterID), r.backup.Index, r.backup.Revision)
	return append(stanzas, &age.Stanza{Type: labelType, Args: strings.Fields(text)}), labels, err
}

// labelingWriter encrypts a backup to public keys. It holds the first block back, which has the facts for the label.
type labelingWriter struct {
	to        io.Writer
	keys      []age.Recipient
	start     []byte
	encrypted io.WriteCloser // nil until the first block is complete
}

func (w *labelingWriter) Write(p []byte) (int, error) {
	if w.encrypted != nil {
		return w.encrypted.Write(p)
	}
	w.start = append(w.start, p...)
	d, err := fsm.DescribeStart(bytes.NewReader(w.start))
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return len(p), nil
	}
	if err != nil {
		return 0, err
	}
	if w.encrypted, err = age.Encrypt(w.to, slices.Concat([]age.Recipient{labeledRecipient{w.keys[0], d}}, w.keys[1:])...); err != nil {
		return 0, err
	}
	_, err = w.encrypted.Write(w.start)
	return len(p), err
}

// Close ends the file. If there was no first block, the backup has already failed.
func (w *labelingWriter) Close() error {
	if w.encrypted == nil {
		return nil
	}
	return w.encrypted.Close()
}

// ReadLabel returns the cluster, the index and the revision of a backup that is encrypted to a public key, if it
// has a label. Nothing has verified them.
func ReadLabel(file io.Reader) (d fsm.Description, found bool) {
	var r labelReader
	_, _ = age.Decrypt(file, &r) // r decrypts nothing
	return r.backup, r.found
}

type labelReader struct {
	backup fsm.Description
	found  bool
}

func (r *labelReader) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	if i := slices.IndexFunc(stanzas, func(s *age.Stanza) bool { return s.Type == labelType }); i >= 0 {
		var cluster string
		if _, err := fmt.Sscanf(strings.Join(stanzas[i].Args, " "), labelFormat, &cluster, &r.backup.Index, &r.backup.Revision); err == nil {
			r.backup.ClusterID, err = url.QueryUnescape(cluster)
			r.found = err == nil
		}
	}
	return nil, age.ErrIncorrectIdentity
}

package main

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// visits counts the requests for each page, and answers with the new count.
func visits(c *client.Client) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /visit/{page}", func(w http.ResponseWriter, r *http.Request) {
		count, err := recipes.Update(r.Context(), c, "visits/"+r.PathValue("page"), increment)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = fmt.Fprintf(w, "%s\n", count.Value) // the visitor may be gone
	})
	return mux
}

func increment(old []byte, exists bool) ([]byte, error) {
	if !exists {
		return []byte("1"), nil
	}
	n, err := strconv.Atoi(string(old))
	return []byte(strconv.Itoa(n + 1)), err
}

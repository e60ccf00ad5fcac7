// Package ratelimit limits each client's requests per second and requests in flight, so that a
// noisy client cannot starve others. It knows neither HTTP nor users: the caller identifies the
// client.
package ratelimit

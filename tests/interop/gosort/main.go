// gosort tells in which order sort.Sort leaves lists of keys. It reads the lists as JSON, and prints for each the
// places that its sorted keys had before.
package main

import (
	"encoding/json"
	"log"
	"os"
	"sort"
)

// order sorts places by the keys at those places.
type order struct{ keys, places []int }

func (o order) Len() int           { return len(o.places) }
func (o order) Less(a, b int) bool { return o.keys[o.places[a]] < o.keys[o.places[b]] }
func (o order) Swap(a, b int)      { o.places[a], o.places[b] = o.places[b], o.places[a] }

func main() {
	var lists, sorted [][]int
	if err := json.NewDecoder(os.Stdin).Decode(&lists); err != nil {
		log.Fatal(err)
	}
	for _, keys := range lists {
		places := make([]int, len(keys))
		for place := range places {
			places[place] = place
		}
		sort.Sort(order{keys, places})
		sorted = append(sorted, places)
	}
	if err := json.NewEncoder(os.Stdout).Encode(sorted); err != nil {
		log.Fatal(err)
	}
}

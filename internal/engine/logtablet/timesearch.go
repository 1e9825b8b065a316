package logtablet

// timeSearch chooses the offsets at which to look for a commit time. Each that is far from the earlier ones costs a request to the store.
//
// It guesses in pairs: first where the time would be if rows came evenly, and then a little beyond it, to close the range from the other
// side. Once a pair has gained less than halving twice would, it only halves. So it takes at most two probes more than a binary search.
type timeSearch struct {
	wantedMs int64
	// lowMs and highMs are about the commit times at the ends of the range. They are 0 if they are not known.
	lowMs, highMs int64

	guesses           int
	pairLow, pairHigh int64 // the range before the latest pair
	isHalving         bool
}

// next returns an offset in [low, high), which is not empty.
func (s *timeSearch) next(low, high int64) int64 {
	const margin = 1.0 / 64 // of the range, for rows that come a little unevenly
	isFirstOfPair := s.guesses%2 == 0
	if isFirstOfPair && s.guesses > 0 && high-low > (s.pairHigh-s.pairLow)/4 {
		s.isHalving = true
	}
	if s.isHalving || s.lowMs <= 0 || s.highMs <= s.lowMs {
		return low + (high-low)/2
	}
	s.guesses++
	share := (float64(s.wantedMs) - 0.5 - float64(s.lowMs)) / float64(s.highMs-s.lowMs) // the start of that millisecond
	share = min(max(share, 0), 1)
	switch {
	case isFirstOfPair:
		s.pairLow, s.pairHigh = low, high
	case low > s.pairLow: // the first guess was too early
		share = min(2*share+margin, 0.5)
	default:
		share = max(1-2*(1-share)-margin, 0.5)
	}
	return min(low+int64(share*float64(high-low)), high-1)
}

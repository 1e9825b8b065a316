/*
 * A model for Spin of the WAL, the fence, the claim and garbage collection, as docs/developing/protocol.md describes them.
 * One writer owns a store, and two contenders take it over. Any of them may stop or sleep at any step.
 *
 * The catalog is in the bucket. A shared metadata log has fewer orders: there, a save and its confirmation are one step.
 * The model leaves out the expiry of fences, which relies on time, and the checks for gaps, which only refuse a log.
 *
 * Each of these switches puts a fault back, and must make the check fail:
 *
 *	DELETE_FENCE_AHEAD   a contender deletes its fence ahead of the writer if it has ended the log elsewhere
 *	TRIM_WITHOUT_PROOF   the writer deletes objects without rows although a takeover may have begun
 *	NO_SECOND_LISTING    a contender does not list the log again after it has put its fence
 *	NO_CONFIRMATION      a save counts without a look for a later claim
 */

#define WRITTEN   4 /* windows that the writer may fill */
#define WINDOWS   5 /* one more, for a fence after the last */
#define IN_FLIGHT 2

#define BIT(w)        (1 << (w))
#define HAS(set, w)   (((set) & BIT(w)) != 0)
#define WITHIN(a, b)  (((a) & ~(b)) == 0)

/* The WAL. Each set has a bit for each window. An object that is no fence is the writer's. */
byte present, fences, withRows;
byte carried[WINDOWS]; /* the trim in an object's header: the number of windows that need no recovery */

/*
 * Data objects. Object 0 holds what was committed at the start, 1 is the writer's commit, and 2 and 3 are those of the contenders.
 * A commit stores all rows in a new object, and makes the former one garbage. So it stands for a compaction too.
 */
byte objects = BIT(0);
byte objectRows[4];

/* The claims, and of the catalog only what a process would load: the last save of the highest generation. */
byte claimed = 1;
byte savedGeneration = 1;
byte savedObject;
bool savedWALIsEnded;

/* The rows that the writer has acknowledged. */
byte acknowledged;

/* For each contender's generation, whether it is listing the WAL, and the windows that have changed since it began. */
bool isListing[4];
byte changed[4];

inline noteChange(n) {
	changed[2] = (isListing[2] -> changed[2] | BIT(n) : 0);
	changed[3] = (isListing[3] -> changed[3] | BIT(n) : 0)
}

inline create(w, trimmed) {
	present = present | BIT(w);
	carried[w] = trimmed;
	noteChange(w)
}

inline delete(w) {
	present = present & ~BIT(w);
	fences = fences & ~BIT(w);
	withRows = withRows & ~BIT(w);
	carried[w] = 0;
	noteChange(w)
}

inline save(by, object, isEnded) {
	if
	:: by >= savedGeneration ->
		savedGeneration = by;
		savedObject = object;
		savedWALIsEnded = isEnded
	:: else
	fi
}

#ifdef NO_CONFIRMATION
#define CONFIRMED(generation) true
#else
#define CONFIRMED(generation) (claimed == generation)
#endif

#ifdef TRIM_WITHOUT_PROOF
#define PROVEN true
#else
#define PROVEN (claimed == 1)
#endif

/* A PUT or DELETE of the writer may take effect at any later time, and more than once. */
#define MAY_PUT(w)    (w < sealed && !HAS(present, w))
#define MAY_DELETE(w) (w < persisted && w < done - 1 && HAS(present, w))

inline put(w) {
	create(w, sealedTrim[w]);
	withRows = withRows | (sealedRows & BIT(w));
	stored = (w < done -> stored : stored | BIT(w))
}

active proctype writer() {
	byte sealed, done;   /* the numbers of windows that are sealed and acknowledged */
	byte sealedRows, stored;
	byte sealedTrim[WRITTEN];
	byte trim, persisted;
	byte commitTo;       /* the windows below it are in the writer's one commit */
	bool isConfirmed;

end:	do
	:: d_step { sealed < WRITTEN && sealed - done < IN_FLIGHT -> /* a group with a row */
		sealedRows = sealedRows | BIT(sealed);
		sealedTrim[sealed] = trim;
		sealed++
	}
	:: d_step { sealed < WRITTEN && sealed - done < IN_FLIGHT -> /* a barrier */
		sealedTrim[sealed] = trim;
		sealed++
	}
	:: d_step { MAY_PUT(0) -> put(0) }
	:: d_step { MAY_PUT(1) -> put(1) }
	:: d_step { MAY_PUT(2) -> put(2) }
	:: d_step { MAY_PUT(3) -> put(3) }
	:: d_step { done < sealed && HAS(stored, done) -> /* acknowledgements are in order */
		acknowledged = acknowledged | (sealedRows & BIT(done));
		persisted = sealedTrim[done];
		stored = stored & ~BIT(done);
		done++
	}
	:: d_step { commitTo == 0 && done > 0 && HAS(sealedRows, done - 1) ->
		commitTo = done;
		objects = objects | BIT(1);
		objectRows[1] = acknowledged;
		save(1, 1, false)
	}
	:: d_step { commitTo > 0 && !isConfirmed && CONFIRMED(1) ->
		isConfirmed = true;
		trim = commitTo
	}
	:: d_step { isConfirmed && HAS(objects, 0) -> objects = objects & ~BIT(0) }
	:: d_step { trim < done && !HAS(sealedRows, trim) && PROVEN -> trim++ }
	:: d_step { persisted > 0 && done > 1 && (!HAS(present, 0) || HAS(fences | withRows, 0)) -> /* the first object is emptied */
		delete(0);
		create(0, 0)
	}
	:: d_step { MAY_DELETE(1) -> delete(1) }
	:: d_step { MAY_DELETE(2) -> delete(2) }
	od
}

/*
 * Ends a listing, which has every object that was there all the time, and any of the others. It sets seenTrim, and free to the first
 * window after that trim without an object of the writer.
 */
inline endListing(free) {
	seen = 0;
	seenTrim = 0;
	for (w : 0 .. WINDOWS - 1) {
		if
		:: HAS(present, w) ->
			seen = seen | (BIT(w) & ~fences);
			seenTrim = (carried[w] > seenTrim -> carried[w] : seenTrim)
		:: !HAS(present, w) || HAS(changed[generation], w)
		fi
	}
	free = seenTrim;
	do
	:: HAS(seen, free) -> free++
	:: else -> break
	od;
	isListing[generation] = false;
	changed[generation] = 0;
	seen = 0;
	w = 0
}

inline putFence(at) {
	create(at, seenTrim);
	fences = fences | BIT(at)
}

active [2] proctype contender() {
	byte generation, loaded;
	byte seen, seenTrim, seenEnd;
	byte last;  /* the window of the fence that ends the log */
	byte ahead; /* that of its fence ahead of the writer, or 0 */
	byte rows, w;

	/* The contenders are alike, so the first claims first. */
end0:	d_step { claimed == _pid -> claimed++; generation = claimed }
end1:	atomic {
		claimed == generation;
		loaded = savedObject;
		rows = objectRows[loaded];
		if
		:: savedWALIsEnded -> goto commit
		:: else
		fi
	}

again:	atomic {
		isListing[generation] = true;
		seenTrim = 0;
		seenEnd = 0;
		last = 0
	}
	atomic { endListing(last) }
	atomic {
		if
		:: HAS(fences, last)
		:: !HAS(present, last) -> putFence(last)
		:: else -> goto fenceAhead
		fi;
		seenEnd = last
	}
#ifndef NO_SECOND_LISTING
	atomic {
		isListing[generation] = true;
		seenTrim = 0
	}
	atomic {
		endListing(seenEnd);
		if
		:: seenTrim > last || seenEnd < last -> goto again /* the writer has passed the fence, or an object has vanished */
		:: else -> seenEnd = 0
		fi
	}
#endif
	atomic {
		for (w : seenTrim .. last - 1) {
			if
			:: HAS(present & ~fences, w) -> rows = rows | (withRows & BIT(w))
			:: else -> w = 0; goto again
			fi
		}
		w = 0;
		seenTrim = 0
	}
#ifdef DELETE_FENCE_AHEAD
	d_step {
		if
		:: ahead > 0 && ahead != last -> delete(ahead)
		:: else
		fi
	}
#endif

commit:	atomic {
		objects = objects | BIT(generation);
		objectRows[generation] = rows;
		save(generation, generation, true)
	}
end2:	CONFIRMED(generation);

	/* It is the owner, or was. It deletes the replaced object, and the writer's objects below the fence, in order. */
	objects = objects & ~BIT(loaded);
	do
	:: d_step { w < last ->
		if
		:: HAS(present & ~fences, w) -> delete(w)
		:: else
		fi;
		w++
	}
	:: else -> goto finished
	od;

fenceAhead:
	atomic {
		if
		:: !HAS(present, last + 1) ->
			putFence(last + 1);
#ifdef DELETE_FENCE_AHEAD
			ahead = last + 1
#endif
		:: else
		fi;
		goto again
	}
finished:
	skip
}

/* The object that the catalog names exists. */
#define NOTHING_NEEDED_IS_DELETED HAS(objects, savedObject)

/* Each acknowledged row is in that object, or in a WAL that is still to be recovered. */
#define NOTHING_IS_LOST WITHIN(acknowledged, objectRows[savedObject] | (savedWALIsEnded -> 0 : withRows))

active proctype monitor() {
end:	atomic { !(NOTHING_NEEDED_IS_DELETED && NOTHING_IS_LOST) -> assert(false) }
}

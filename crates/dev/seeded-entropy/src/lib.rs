//! For tests only: replaces the kernel's random bytes with bytes from a seed.
//!
//! The order in a `HashMap` and the first branch that `tokio::select!` polls both derive from `getrandom(2)`. The
//! standard library calls it through a weak symbol, so that a program can replace it. A program that links this crate
//! does, on Linux. Threads without a seed still get the kernel's bytes.

use std::cell::RefCell;

thread_local! {
    static SEEDED: RefCell<Option<fastrand::Rng>> = const { RefCell::new(None) };
}

/// Runs `work` on a new thread, whose random bytes derive from the seed.
///
/// # Panics
/// If `work` does.
pub fn with_seed<T: Send>(seed: u64, work: impl FnOnce() -> T + Send) -> T {
    let seeded = || {
        SEEDED.set(Some(fastrand::Rng::with_seed(seed)));
        work()
    };
    std::thread::scope(|scope| scope.spawn(seeded).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// # Safety
/// As in `getrandom(2)`: `buffer` must be valid for writes of `length` bytes.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: libc::c_uint) -> isize {
    SEEDED.with_borrow_mut(|seeded| match seeded {
        Some(random) => {
            // SAFETY: the caller guarantees that these bytes can be written.
            (0..length).for_each(|index| unsafe { buffer.add(index).write(random.u8(..)) });
            length.cast_signed()
        }
        // SAFETY: the system call has the same contract as this function.
        None => unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) as isize },
    })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn order() -> Vec<u32> {
        (0..100).collect::<HashSet<_>>().into_iter().collect()
    }

    #[test]
    fn the_seed_decides_the_order_of_a_hash_set() {
        assert_eq!(with_seed(1, order), with_seed(1, order));
        assert_ne!(with_seed(1, order), with_seed(2, order));
    }

    #[test]
    fn threads_without_a_seed_stay_random() {
        let unseeded = || std::thread::spawn(order).join().unwrap();
        assert_ne!(unseeded(), unseeded());
    }
}

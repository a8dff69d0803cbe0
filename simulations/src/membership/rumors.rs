//! Rumors in flight. A rumor that one member sends to many peers is stored only once.

use codeco_protocol::gossip::Rumor;

/// A handle to a rumor in flight to one member.
#[derive(Debug, Clone, Copy)]
pub(super) struct RumorHandle(u32);

/// A reference-counted slab of rumors in flight.
#[derive(Debug, Default)]
pub(super) struct Rumors {
    /// Each rumor with its number of pending deliveries.
    all: Vec<(Rumor, u32)>,
    // Indices of unused entries.
    free: Vec<u32>,
    // Index of the entry inserted last, while it is in use.
    last: Option<u32>,
}

impl Rumors {
    /// Stores a rumor for one more delivery, sharing the last entry if it is equal.
    pub(super) fn insert(&mut self, rumor: Rumor) -> RumorHandle {
        if let Some(last) = self.last
            && self.all[last as usize].0 == rumor
        {
            self.all[last as usize].1 += 1;
            return RumorHandle(last);
        }
        let index = self.free.pop().unwrap_or_else(|| u32::try_from(self.all.len()).unwrap_or(u32::MAX));
        if index as usize == self.all.len() {
            self.all.push((rumor, 1));
        } else {
            self.all[index as usize] = (rumor, 1);
        }
        self.last = Some(index);
        RumorHandle(index)
    }

    /// Takes the rumor for a delivery.
    pub(super) fn take(&mut self, handle: RumorHandle) -> Rumor {
        let (rumor, pending) = &mut self.all[handle.0 as usize];
        if *pending > 1 {
            *pending -= 1;
            return rumor.clone();
        }
        // An empty rumor is the placeholder of a free entry.
        let rumor = std::mem::replace(rumor, Rumor::Dead(Vec::new()));
        self.free(handle);
        rumor
    }

    /// Releases a rumor that will never be delivered.
    pub(super) fn release(&mut self, handle: RumorHandle) {
        let (rumor, pending) = &mut self.all[handle.0 as usize];
        *pending -= 1;
        if *pending == 0 {
            *rumor = Rumor::Dead(Vec::new());
            self.free(handle);
        }
    }

    fn free(&mut self, RumorHandle(index): RumorHandle) {
        self.free.push(index);
        if self.last == Some(index) {
            self.last = None;
        }
    }
}

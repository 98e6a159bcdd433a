//! Members that differ in `reconfigEnabled`, while an operator turns it off and on.

use super::World;
use super::accidents::SLOW_PACE;
use crate::simulator::oracle::Violation;

impl World {
    /// Turns the key off on all members, and on again. While it is off, the voters may change, so a member that turns it
    /// on again has stored a configuration that is outdated.
    pub(super) fn mix_modes(&mut self) -> Result<(), Violation> {
        self.fault_free_since = None;
        self.pace = SLOW_PACE;
        if !self.configuration.is_dynamic {
            self.roll_out_mode(true)?;
        }
        self.roll_out_mode(false)?;
        if self.chance.below(2) == 0 {
            self.change_list()?;
        }
        self.roll_out_mode(true)
    }

    /// Restarts the members in any order, with partitions and power cuts in between. All must serve after each restart.
    fn roll_out_mode(&mut self, is_dynamic: bool) -> Result<(), Violation> {
        for member in self.shuffled() {
            self.members[member].is_dynamic = is_dynamic;
            self.restart(member)?;
            if self.chance.below(2) == 0 {
                self.disturb()?;
            }
            self.recover_all()?;
            let has_dynamic_leader = self.members[self.leader()?].is_dynamic;
            if self.members.iter().any(|member| member.is_dynamic != has_dynamic_leader) {
                self.counts.add(if has_dynamic_leader {
                    "static followers of a dynamic leader"
                } else {
                    "dynamic followers of a static leader"
                });
            }
        }
        Ok(())
    }
}

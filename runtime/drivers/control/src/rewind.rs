//! Recordings of actors, for `mesh-node rewind`.

use crate::driver::Handler;
use messages::Address;
use messages::ports::management::{Response, Rewind};

impl Handler {
    /// Begins, gives or ends the recording of the actor that has this address.
    pub(crate) fn rewind(&self, actor: &str, recording: Rewind) -> Result<Response, String> {
        let directory = self.port.directory();
        let actors = match recording {
            Rewind::Begin { .. } => directory.addresses(),
            // They may be gone since.
            Rewind::Save | Rewind::End => directory.recorder().actors(),
        };
        // Consoles show the type; where there is one such actor, that is enough.
        let is_its_type = |it: &&Address| it.profile().kind.eq_ignore_ascii_case(actor);
        let of_type: Vec<Address> = actors.iter().filter(is_its_type).copied().collect();
        let named = actors.into_iter().find(|it| it.to_string() == actor);
        let only = of_type.first().copied().filter(|_| of_type.len() == 1);
        let address = named.or(only).ok_or_else(|| match recording {
            Rewind::Begin { .. } => {
                format!("There is no actor {actor}. `mesh-node console` lists the actors.")
            }
            Rewind::Save | Rewind::End => {
                format!(
                    "{actor} is not being recorded. Start recording with `mesh-node rewind {actor} \
                     --begin`."
                )
            }
        })?;
        match recording {
            Rewind::Begin { is_private: false } if address.profile().is_private => Err(format!(
                "{actor} receives prompts, answers or invitation secrets. Add `--private` to \
                 record them, and share the file only with people who may see them."
            )),
            Rewind::Begin { .. } => {
                if directory.record(address) {
                    Ok(Response::Done)
                } else {
                    Err(format!(
                        "{actor} cannot be recorded: it is a driver, or four other actors are \
                         already being recorded."
                    ))
                }
            }
            Rewind::Save => match directory.recorder().file(address) {
                Some(file) => Ok(Response::Recording(file.into())),
                None => Err(format!(
                    "There is no recording of {actor}: the actor ended without a failure, or its \
                     state is larger than 8 MiB."
                )),
            },
            Rewind::End => {
                directory.end_recording(address);
                Ok(Response::Done)
            }
        }
    }
}

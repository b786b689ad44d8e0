//! Limits on a node's session count per network.

use serde::{Deserialize, Serialize};

/// The low and high watermarks for a node's sessions in one network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(u16, u16)", into = "(u16, u16)")]
pub struct Neighbourhood {
    low: u16,
    high: u16,
}

/// The watermarks are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NeighbourhoodFault {
    /// The low watermark is zero, so the node would never dial.
    #[error("a computer must seek at least one neighbour")]
    Nobody,
    /// The range is so narrow that new sessions would evict inbound ones.
    #[error(
        "a computer must keep at least four times as many neighbours as it seeks: \
         {}", u32::from(*.low) * 4
    )]
    Narrow { low: u16, high: u16 },
    /// The high watermark exceeds the transport's connection limit.
    #[error("a computer can keep at most {HIGH_WATERMARK_MAX} neighbours")]
    Wide { high: u16 },
}

impl Neighbourhood {
    /// The default. A mesh of 65 nodes is fully connected. In a mesh of 10,000, each node has at
    /// most 256 sessions, a quarter of the transport's connections, which keeps pings under 60
    /// KB/s.
    pub const DEFAULT: Self = Self { low: 64, high: 256 };

    /// Validates the watermarks.
    ///
    /// # Errors
    /// If `low` is 0, or `high` is below four times `low` or above [`HIGH_WATERMARK_MAX`]. When
    /// every node dials `low` peers, each averages twice that many sessions. Doubling again leaves
    /// headroom for new and well-known nodes.
    pub const fn new(low: u16, high: u16) -> Result<Self, NeighbourhoodFault> {
        if low == 0 {
            return Err(NeighbourhoodFault::Nobody);
        }
        if (high as u32) < low as u32 * 4 {
            return Err(NeighbourhoodFault::Narrow { low, high });
        }
        if high > HIGH_WATERMARK_MAX {
            return Err(NeighbourhoodFault::Wide { high });
        }
        Ok(Self { low, high })
    }

    /// The low watermark. Below it, the node dials known members.
    #[must_use]
    pub const fn low(self) -> usize {
        self.low as usize
    }

    /// The high watermark. Above it, the node closes sessions.
    #[must_use]
    pub const fn high(self) -> usize {
        self.high as usize
    }
}

impl TryFrom<(u16, u16)> for Neighbourhood {
    type Error = NeighbourhoodFault;

    fn try_from((low, high): (u16, u16)) -> Result<Self, NeighbourhoodFault> {
        Self::new(low, high)
    }
}

impl From<Neighbourhood> for (u16, u16) {
    fn from(Neighbourhood { low, high }: Neighbourhood) -> Self {
        (low, high)
    }
}

/// The largest high watermark: the transport has 1,024 connections for all networks, and reserves
/// 128 of them for unauthenticated peers.
pub const HIGH_WATERMARK_MAX: u16 = 896;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validates_watermarks() {
        use NeighbourhoodFault::{Narrow, Nobody, Wide};
        let of = |low, high| Neighbourhood::new(low, high).map(|_| ());
        assert_eq!(of(1, 4), Ok(()));
        assert_eq!(of(224, 896), Ok(()));
        assert_eq!(of(0, 4), Err(Nobody));
        assert_eq!(of(3, 11), Err(Narrow { low: 3, high: 11 }));
        assert_eq!(of(1, 897), Err(Wide { high: 897 }));
        assert_eq!(
            of(u16::MAX, 896),
            Err(Narrow {
                low: u16::MAX,
                high: 896
            })
        );
        let (low, high) = Neighbourhood::DEFAULT.into();
        assert_eq!(Neighbourhood::new(low, high), Ok(Neighbourhood::DEFAULT));
    }

    #[test]
    fn decoding_rejects_invalid_watermarks() {
        let bytes = postcard::to_stdvec(&(3_u16, 11_u16)).unwrap();
        assert!(postcard::from_bytes::<Neighbourhood>(&bytes).is_err());
        let bytes = postcard::to_stdvec(&Neighbourhood::DEFAULT).unwrap();
        let read: Neighbourhood = postcard::from_bytes(&bytes).unwrap();
        assert_eq!(read, Neighbourhood::DEFAULT);
    }
}

//! Windows, and the ORDER BY that they share with queries and aggregates.

use common::sqlstate::SqlState;

use crate::ast::{
    Direction, Frame, FrameBound, FrameExclusion, FrameUnits, Over, SortItem, Window,
};
use crate::parser::{Parsed, Parser, error_at};

impl Parser<'_> {
    /// ORDER BY, if it is there.
    pub(crate) fn order_by(&mut self) -> Parsed<Vec<SortItem>> {
        self.list_after("order by", Self::sort_item)
    }

    pub(crate) fn sort_item(&mut self) -> Parsed<SortItem> {
        let value = self.expression()?;
        let direction = match self.choice(&[("asc", false), ("desc", true)]) {
            Some(true) => Direction::Descending,
            None if self.take("using") => Direction::Using(self.operator()?),
            _ => Direction::Ascending,
        };
        Ok(SortItem { value, direction, nulls_first: self.nulls_first() })
    }

    pub(crate) fn nulls_first(&mut self) -> Option<bool> {
        self.choice(&[("nulls first", true), ("nulls last", false)])
    }

    /// What follows OVER.
    pub(crate) fn over(&mut self) -> Parsed<Over> {
        Ok(match self.is("(") {
            true => Over::Window(Box::new(self.window()?)),
            false => Over::Named(self.name()?),
        })
    }

    /// A window in its parentheses.
    pub(crate) fn window(&mut self) -> Parsed<Window> {
        let start = self.span();
        self.expect("(")?;
        let has_base =
            self.is_name(0) && !matches!(self.text(0), "partition" | "range" | "rows" | "groups");
        let base = has_base.then(|| self.name()).transpose()?;
        let partition_by = self.list_after("partition by", Self::expression)?;
        let order_by = self.order_by()?;
        let units = self.choice(&[
            ("rows", FrameUnits::Rows),
            ("range", FrameUnits::Range),
            ("groups", FrameUnits::Groups),
        ]);
        let frame = units.map(|units| self.frame(units)).transpose()?;
        self.expect(")")?;
        Ok(Window { base, partition_by, order_by, frame, span: self.since(start) })
    }

    fn frame(&mut self, units: FrameUnits) -> Parsed<Frame> {
        use FrameBound::{CurrentRow, Following, Preceding};
        let has_end = self.take("between");
        let (start_span, start) = (self.span(), self.frame_bound()?);
        if has_end {
            self.expect("and")?;
        }
        let end_span = self.span();
        let end = has_end.then(|| self.frame_bound()).transpose()?;
        let fault = match (&start, &end) {
            (Following(None), _) => Some(("frame start cannot be UNBOUNDED FOLLOWING", start_span)),
            (Following(_), None) => {
                Some(("frame starting from following row cannot end with current row", start_span))
            }
            (_, Some(Preceding(None))) => {
                Some(("frame end cannot be UNBOUNDED PRECEDING", end_span))
            }
            (CurrentRow, Some(Preceding(_))) => {
                Some(("frame starting from current row cannot have preceding rows", end_span))
            }
            (Following(_), Some(Preceding(_) | CurrentRow)) => {
                Some(("frame starting from following row cannot have preceding rows", end_span))
            }
            _ => None,
        };
        if let Some((message, at)) = fault {
            return Err(error_at(SqlState::WINDOWING_ERROR, message, at));
        }
        let exclusion = self.after("exclude", |parser| {
            parser.one_of(&[
                ("current row", Some(FrameExclusion::CurrentRow)),
                ("group", Some(FrameExclusion::Group)),
                ("ties", Some(FrameExclusion::Ties)),
                ("no others", None),
            ])
        })?;
        Ok(Frame { units, start, end, exclusion: exclusion.flatten() })
    }

    fn frame_bound(&mut self) -> Parsed<FrameBound> {
        if self.take("current row") {
            return Ok(FrameBound::CurrentRow);
        }
        let is_unbounded = self.is("unbounded preceding") || self.is("unbounded following");
        let offset = match is_unbounded && self.take("unbounded") {
            true => None,
            false => Some(Box::new(self.expression()?)),
        };
        Ok(match self.one_of(&[("preceding", true), ("following", false)])? {
            true => FrameBound::Preceding(offset),
            false => FrameBound::Following(offset),
        })
    }
}
